# SPDX-License-Identifier: LGPL-2.1-or-later
"""What a new agent loads. Its lease ages meanwhile, and it keeps all of that locked in memory."""

import ast
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from synod.host.paths import Paths
from tests.agent.test_main import WAIT_SEC, paths, status  # noqa: F401 (a fixture)
from tests.paths import SRC

pytestmark = pytest.mark.slow

ENVIRONMENT = {"PYTHONPATH": os.pathsep.join(sys.path), "DBUS_SYSTEM_BUS_ADDRESS": "unix:path=/nonexistent"}
UNUSED = {"click", "h11", "pyroute2", "synod.log.etcd.machine"}
OURS_MAX = 625
"""Each costs the agent 0.3 ms and 40 KiB. Before you raise this, look for modules that it does not use."""
ETCD = "[Etcd]\nEndpoints=http://127.0.0.1:2379\n"


def loaded_by_agent(root: Paths, settings: str = "") -> set[str]:
    """Return the modules that the interpreter reports until the agent has answered a request."""
    (root.configuration / "synod.conf").write_text(settings)
    log, argv = root.root / "log", (sys.executable, "-Bvm", "synod.agent")
    environment = ENVIRONMENT | {"SYNOD_ROOT": str(root.root)}
    with log.open("w") as file, subprocess.Popen(argv, env=environment, stderr=file) as agent:
        try:
            assert "trouble" not in status(root)
        finally:
            agent.kill()
    return set(re.findall(r"^import '([\w.]+)'", log.read_text(), re.MULTILINE))


def test_the_agent_loads_only_what_it_may_use(paths: Paths) -> None:  # noqa: F811
    loaded = loaded_by_agent(paths)
    assert "synod.engine.node" in loaded
    assert loaded & UNUSED == set()
    assert sum(name.startswith("synod.") for name in loaded) <= OURS_MAX


def imports_in_functions(module: str) -> Iterator[str]:
    """Yield the names of our modules that the functions of a module import."""
    stem = SRC / module.replace(".", "/")
    tree = ast.parse((stem / "__init__.py" if stem.is_dir() else stem.with_suffix(".py")).read_text())
    for function in ast.walk(tree):
        for node in (
            ast.walk(function) if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef) else ()
        ):
            if isinstance(node, ast.Import | ast.ImportFrom):
                parents = [node.module] if isinstance(node, ast.ImportFrom) else []
                names = [*parents, *(".".join([*parents, one.name]) for one in node.names)]
                yield from filter(is_ours, names)


def is_ours(name: str) -> bool:
    return Path(SRC, f"{name.replace('.', '/')}.py").exists()


def test_a_running_agent_has_no_module_of_ours_left_to_import(paths: Paths) -> None:  # noqa: F811
    """An upgrade replaces the files while the agent runs, so it would get a module of another release."""
    loaded = loaded_by_agent(paths, ETCD)
    late = {
        name for module in loaded if module.startswith("synod.") for name in imports_in_functions(module)
    }
    assert "synod.log.etcd.machine" in late
    assert late - loaded == set()
