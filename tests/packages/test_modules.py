# SPDX-License-Identifier: LGPL-2.1-or-later
"""The packages contain all of src/synod, so code that only tests use belongs in tests/ or tools/."""

import ast
import tomllib
from collections.abc import Iterator
from pathlib import Path

from synod.cli.main import SECTIONS
from tests.paths import ROOT, SRC

PUBLIC = "synod.client", "synod.__main__", "synod.lab.fence"
"""The library of synod(3), and two programs for ``python3 -m``: synodctl, and the switch of the lab.

No verb starts that switch, but it is the device of fence_synod_lab(8), which is installed.
"""


def names_used_by(path: Path) -> Iterator[str]:
    """Yield the names that may be modules. A string counts too: "MODULE:verb", or an argument of -m."""
    for node in ast.walk(ast.parse(path.read_bytes())):
        match node:
            case ast.Import():
                yield from (alias.name for alias in node.names)
            case ast.ImportFrom(module=str(module)):
                yield module
                yield from (f"{module}.{alias.name}" for alias in node.names)
            case ast.Constant(value=str(text)):
                yield text.partition(":")[0]


def test_every_module_is_reachable_from_an_installed_program_or_the_library() -> None:
    unreached = {
        ".".join(path.relative_to(SRC).with_suffix("").parts).removesuffix(".__init__"): path
        for path in SRC.glob("synod/**/*.py")
    }
    scripts = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"]
    names = [*PUBLIC, *(script.partition(":")[0] for script in scripts.values())]
    verbs = (place for section in SECTIONS.values() for place, _ in section.values())
    names += [f"synod.cli.verbs.{place.partition(':')[0]}" for place in verbs]
    for program in (*ROOT.glob("generators/synod-*"), *ROOT.glob("libexec/synod-*")):
        if program.read_text().startswith("#!/usr/bin/python3"):
            names += names_used_by(program)
    while names:
        name = names.pop()
        if name in unreached:
            names += [name.rpartition(".")[0], *names_used_by(unreached.pop(name))]
    assert sorted(unreached) == []
