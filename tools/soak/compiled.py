# SPDX-License-Identifier: LGPL-2.1-or-later
"""Compiles a copy of synod and simtest with mypyc. Fuzz runs take the same steps, three times as fast.

The installed and tested package is not compiled. mypyc does not support ``slots=True``, leaves the
constructors of dataclasses to the interpreter, and drops the type arguments of their annotations. So the
copy is rewritten without slots, with explicit constructors, and with annotations as strings. _Shortcuts also
rewrites constructs that mypyc would leave to the interpreter in every step.

PyPy is no alternative: it is slower than CPython for this code.
"""

import ast
import hashlib
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterable, Iterator, Sequence
from importlib.metadata import version
from pathlib import Path
from typing import Final

PACKAGES: Final = ("synod", "simtest")
INTERPRETED: Final = (
    "synod.log.wal",
    "simtest.core.violation",
    "synod.early.disks.reservation",
    "synod.base.node_map",
    "simtest.scale",
)
"""mypyc mistakes a pattern with a star in the first, and compiles no subclass of AssertionError or OSError.

The last two would gain little: NodeMap has an interpreted base class, and the other works by reflection.
"""

IMPLEMENTATIONS: Final = {
    "synod.engine.fencing.watchdog.ExclusiveUnits": ["synod.engine.units.exclusive.GrantPermit"],
    "synod.engine.units.life_cycle.Permit": [
        "synod.engine.floating.members.Members",
        "synod.engine.units.exclusive.GrantPermit",
        "synod.engine.units.per_node.NodePermit",
    ],
    "synod.log.protocol.interface.Backend": ["synod.log.raft.machine.Raft"],
    "synod.log.protocol.interface.LogCore": [
        "synod.log.raft.machine.Raft",
        "synod.log.relay.machine.RelayedLog",
    ],
    "synod.sim.clock.Timekeeper": ["synod.sim.clock.Clock", "synod.sim.clock.DriftingClock"],
    "synod.sim.machine.agent.Machine": ["synod.sim.machine.machine.Machine"],
    "synod.sim.machine.machine.Watch": ["synod.sim.world.World", "simtest.checks.originals.Unchecked"],
    "synod.sim.machine.network.Endpoint": ["synod.sim.machine.agent.Agent"],
}
"""The classes that implement each protocol in a fuzz run. mypyc refuses the copy if a class is missing."""
REMEMBERED: Final = ("synod.model.encoding.decode_command", "synod.model.spec.digest")
"""Pure functions to cache: every node calls them with the same arguments, and again after each restart."""
_MAKERS: Final = {"field": "", "key": "()"}
"""The functions that make a field of a dataclass, and the default of such a field unless they get one."""

_SETUP: Final = """
from setuptools import setup
from mypyc.build import mypycify

# Comments are lost, and with them those that excuse errors of these two kinds.
options = ["--disable-error-code=misc", "--disable-error-code=attr-defined", "--ignore-missing-imports",
           "--explicit-package-bases", "--config-file="]
modules = mypycify(options + {paths}, opt_level="2", debug_level="0", multi_file=True)
setup(name="compiled", ext_modules=modules)
"""


def compile_modules(names: Iterable[str], packages: Sequence[Path], folder: Path) -> bool:
    """Copy packages to ``folder``, and compile the named modules there; return whether it worked.

    ``packages`` are the directories of top-level packages. For the same sources nothing is done again.
    """
    chosen = [name.replace(".", "/") for name in sorted(names) if not name.startswith(INTERPRETED)]
    paths = [f"{name}.py" for name in chosen if not any((one.parent / name).is_dir() for one in packages)]
    stamp, digest = folder / "digest", _digest(packages, paths)
    if stamp.is_file() and stamp.read_text() == digest:
        return True
    stamp.unlink(missing_ok=True)
    for package in packages:
        shutil.rmtree(folder / package.name, ignore_errors=True)
        shutil.copytree(package, folder / package.name, ignore=shutil.ignore_patterns("__pycache__"))
    for path in paths:
        (folder / path).write_text(rewrite(path, (folder / path).read_text()))
    with (folder / "log").open("w") as log:
        setup = _SETUP.format(paths=paths)
        options = "build_ext", "--inplace", f"--parallel={os.cpu_count()}"
        result = subprocess.run(
            [sys.executable, "-B", "-c", setup, *options],
            cwd=folder,
            env={**os.environ, "MYPYPATH": ".", "CFLAGS": "-fno-plt -fno-stack-protector"},
            stdout=log,
            stderr=log,
            check=False,
        )
    if result.returncode == 0:
        shutil.rmtree(folder / "build")
        stamp.write_text(digest)
    return result.returncode == 0


def _digest(packages: Sequence[Path], paths: list[str]) -> str:
    known = hashlib.sha256(f"{sys.version} {version('mypy')} {paths}".encode())
    for path in (Path(__file__), *sorted(path for package in packages for path in package.rglob("*.py"))):
        known.update(path.read_bytes())
    return known.hexdigest()


def rewrite(path: str, text: str) -> str:
    """Write a module as mypyc wants it."""
    name = path.removesuffix(".py").replace("/", ".")
    return f"{ast.unparse(_Records().visit(_Shortcuts(name).visit(ast.parse(text))))}\n"


class _Shortcuts(ast.NodeTransformer):
    """Says the same in words that compile to direct calls."""

    def __init__(self, module: str) -> None:
        self._module = module
        self._origins: dict[str, str] = {}
        """Imported names, and the modules that they are from."""
        self._imports: dict[str, None] = {}

    def visit_Module(self, module: ast.Module) -> ast.Module:
        """Import what the new words need."""
        self.generic_visit(module)
        module.body[:0] = ast.parse("\n".join(self._imports)).body
        return module

    def visit_ImportFrom(self, statement: ast.ImportFrom) -> ast.ImportFrom:
        """Note where names are from."""
        origin = statement.module or ""
        self._origins |= {one.name: origin for one in statement.names}
        return statement

    def visit_FunctionDef(self, function: ast.FunctionDef) -> ast.AST:
        """Name classes for the protocols in hints: of those every attribute is looked up by its name."""
        for part in ast.walk(function):
            if isinstance(part, ast.arg | ast.AnnAssign) and part.annotation is not None:
                part.annotation = _expression(re.sub(r"\w+", self._classes, ast.unparse(part.annotation)))
        if f"{self._module}.{function.name}" in REMEMBERED:
            self._imports["import functools"] = None
            function.decorator_list.append(_expression("functools.lru_cache(256)"))
        return self.generic_visit(function)

    def _classes(self, word: re.Match[str]) -> str:
        names = []
        for one in IMPLEMENTATIONS.get(f"{self._origins.get(word[0], self._module)}.{word[0]}", ()):
            module, _, name = one.rpartition(".")
            self._imports["from typing import TYPE_CHECKING"] = None
            self._imports[f"if TYPE_CHECKING: from {module} import {name} as _{name}"] = None
            names.append(f"_{name}")
        return " | ".join(names) or word[0]

    def visit_Compare(self, test: ast.Compare) -> ast.AST:
        """Build the tuple of a membership test if it has a star: mypyc would unroll the test, and fail."""
        self.generic_visit(test)
        items = test.comparators[0]
        has_star = isinstance(items, ast.Tuple) and any(isinstance(one, ast.Starred) for one in items.elts)
        if has_star and isinstance(test.ops[0], ast.In | ast.NotIn):
            test.comparators[0] = _expression(f"list({ast.unparse(items)})")
        return test

    def visit_Call(self, call: ast.Call) -> ast.AST:
        """Make no union for isinstance(), and no copy of an empty dict."""
        text = ast.unparse(call)
        if ast.unparse(call.func) == "isinstance" and isinstance(call.args[1], ast.BinOp):
            classes = ast.unparse(call.args[1]).replace("| None", "| type(None)")
            call.args[1] = _expression(classes.replace("|", ","))
        elif found := re.fullmatch(r"list\((self\.\w+)\.(values|items)\(\)\)", text):
            return _expression(f"{text} if {found[1]} else []")
        return self.generic_visit(call)


def _expression(text: str) -> ast.expr:
    return ast.parse(text, mode="eval").body


class _Records(ast.NodeTransformer):
    """Rewrites dataclasses."""

    def visit_ClassDef(self, record: ast.ClassDef) -> list[ast.stmt]:
        """Give a dataclass its constructor, and its hints as text."""
        for decorator in record.decorator_list:
            if isinstance(decorator, ast.Call) and ast.unparse(decorator.func).endswith("dataclass"):
                is_kw_only = _option(decorator, "kw_only") == "True"
                decorator.keywords = [one for one in decorator.keywords if one.arg != "slots"]
                attributes = {"__annotations__": str({name: hint for name, hint, _ in _fields(record)})}
                # mypyc would turn a constant of the class, such as the TAG of a command, into a field.
                for constant in [one for one in record.body if isinstance(one, ast.Assign)]:
                    record.body.remove(constant)
                    attributes[ast.unparse(constant.targets[0])] = ast.unparse(constant.value)
                record.body += ast.parse(_constructor(record, is_kw_only=is_kw_only)).body
                calls = (f"setattr({record.name}, {name!r}, {value})" for name, value in attributes.items())
                return [record, *ast.parse("\n".join(calls)).body]
        return [record]


def _fields(record: ast.ClassDef) -> Iterator[tuple[str, str, ast.expr | None]]:
    for statement in record.body:
        if isinstance(statement, ast.AnnAssign):
            yield ast.unparse(statement.target), ast.unparse(statement.annotation), statement.value


def _constructor(record: ast.ClassDef, *, is_kw_only: bool) -> str:
    parameters, body = ["self"], ["pass"]
    for name, hint, value in _fields(record):
        maker = ast.unparse(value.func) if isinstance(value, ast.Call) else ""
        if _option(value, "init") == "False":
            continue
        if factory := _option(value, "default_factory"):
            parameters.append(f"{name}: {hint} | None = None")
            body.append(f"self.{name} = {factory}() if {name} is None else {name}")
        else:
            default = _option(value, "default") if maker in _MAKERS else value and ast.unparse(value)
            default = default or _MAKERS.get(maker)
            parameters.append(f"{name}: {hint} = {default}" if default else f"{name}: {hint}")
            body.append(f"self.{name} = {name}")
    if any(isinstance(part, ast.FunctionDef) and part.name == "__post_init__" for part in record.body):
        body.append("self.__post_init__()")
    if is_kw_only and len(parameters) > 1:
        parameters.insert(1, "*")
    return f"def __init__({', '.join(parameters)}) -> None:\n    " + "\n    ".join(body)


def _option(call: ast.expr | None, name: str) -> str:
    """Return what a call says with a keyword; empty: nothing."""
    keywords = call.keywords if isinstance(call, ast.Call) else []
    return next((ast.unparse(one.value) for one in keywords if one.arg == name), "")
