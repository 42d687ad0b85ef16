# SPDX-License-Identifier: LGPL-2.1-or-later
"""A coding rule of the engine: only a field's owner changes it. Other components call its methods."""

import ast
from collections import defaultdict
from collections.abc import Iterator, Mapping

from tests.paths import SRC

ENGINE = SRC / "synod/engine"
MODULES = {str(path.relative_to(ENGINE)): path.read_text() for path in sorted(ENGINE.rglob("*.py"))}

MUTATORS = {
    "add",
    "append",
    "clear",
    "discard",
    "extend",
    "insert",
    "pop",
    "popitem",
    "remove",
    "reverse",
    "setdefault",
    "sort",
    "update",
}
PROPERTY_SETTERS = {"self.log_core.avoids_leading", "self._raft.avoids_leading"}
"""Exceptions: these assignments call a setter in the interface of the log."""
FOREIGN_WRITES = (
    "self._view.is_leaving = True",
    "view.is_leaving, other = True, 0",
    "self._view.job += 1",
    "del self._barriers.stopped_by[unit]",
    "self._view.detours[node][relay] = None",
    "self._view.detours.get(node, {}).pop(relay)",
    "view.open_gates.update(found)",
    "table = view.open_gates if flag else self._own; table[unit] = 1",
    "table = view.open_gates; table |= found",
    "self._open = view.open_gates\ndef close(self): self._open.clear()",
    "pass\n    for table in (self._own, view.stop_failed): table.pop(unit)",
)
OWN_WRITES = ("self._own[unit] = view.now", "record.job = 1", "table = dict(view.open_gates); table.clear()")


def record_fields(source: str) -> set[str]:
    """Return the fields of a module's dataclasses. These are records of the module, not components."""
    classes = (node for node in ast.parse(source).body if isinstance(node, ast.ClassDef))
    records = (node for node in classes if any("dataclass" in ast.unparse(d) for d in node.decorator_list))
    return {
        ast.unparse(line.target) for node in records for line in node.body if isinstance(line, ast.AnnAssign)
    }


def is_foreign(node: ast.expr, fields: set[str], aliases: set[str]) -> bool:
    """Whether an expression is an attribute of another object, an item of it, or an alias for either."""
    match node:
        case ast.Subscript(value=table):
            return is_foreign(table, fields, aliases)
        case ast.Call(func=ast.Attribute(value=table, attr="get")):
            return is_foreign(table, fields, aliases)
        case ast.IfExp(body=first, orelse=second):
            return is_foreign(first, fields, aliases) or is_foreign(second, fields, aliases)
        case ast.Name() | ast.Attribute(value=ast.Name(id="self")):
            return ast.unparse(node) in aliases
        case ast.Attribute(value=owner, attr=name):
            is_component = isinstance(owner, ast.Attribute) and ast.unparse(owner.value) == "self"
            return is_component or name not in fields or is_foreign(owner, fields, aliases)
    return False


def bindings(tree: ast.AST) -> Iterator[tuple[ast.expr, ast.expr]]:
    """Yield (target, value) for assignments, and for loops over a literal tuple."""
    for node in ast.walk(tree):
        match node:
            case ast.Assign(targets=[ast.Tuple(elts=targets)], value=ast.Tuple(elts=values)):
                yield from zip(targets, values, strict=False)
            case ast.Assign(targets=targets, value=value):
                yield from ((target, value) for target in targets)
            case ast.AnnAssign(target=target, value=ast.expr() as value):
                yield target, value
            case ast.For(target=target, iter=ast.Tuple(elts=values)):
                yield from ((target, value) for value in values)


def written(tree: ast.AST) -> Iterator[ast.expr]:
    """Yield each attribute of another object that is assigned or deleted, and each mutated container."""
    for node in ast.walk(tree):
        match node:
            case ast.Attribute(value=ast.Name(id="self")):
                pass
            case ast.Attribute(ctx=ast.Store() | ast.Del()):
                yield node
            case ast.Subscript(ctx=ast.Store() | ast.Del(), value=table):
                yield table
            case ast.AugAssign(target=table, op=ast.BitOr()):
                yield table
            case ast.Call(func=ast.Attribute(value=table, attr=name)) if name in MUTATORS:
                yield table


def foreign_writes(source: str, fields: set[str]) -> set[str]:
    """Return the expressions through which a module changes the attributes of other components."""

    def aliases_in(scope: ast.AST) -> set[str]:
        return {ast.unparse(name) for name, value in bindings(scope) if is_foreign(value, fields, set())}

    tree = ast.parse(source)
    attributes = {name for name in aliases_in(tree) if name.startswith("self.")}
    found = set()
    for function in (node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef)):
        aliases = attributes | aliases_in(function)
        found |= {ast.unparse(node) for node in written(function) if is_foreign(node, fields, aliases)}
    return found


def setters_with_several_callers(modules: Mapping[str, str]) -> dict[str, set[str]]:
    callers = defaultdict(set)
    for module, source in modules.items():
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.Attribute) and node.attr.startswith(("set_", "share_")):
                callers[node.attr].add(module)
    callers.pop("share_of", None)  # a query of UnitSpec
    return {name: found for name, found in callers.items() if len(found) > 1}


def test_each_field_has_one_owner() -> None:
    # The examples show that the search still finds what it should, and nothing else.
    examples = (*FOREIGN_WRITES, *OWN_WRITES)
    found = [one for one in examples if foreign_writes(f"def method(self):\n    {one}", {"job"})]
    assert found == list(FOREIGN_WRITES)
    two_callers = {"a.py": "view.set_booted()", "b.py": "self._view.set_booted()"}
    assert setters_with_several_callers(two_callers) == {"set_booted": {"a.py", "b.py"}}

    writes = [
        f"{module}: {target}"
        for module, source in MODULES.items()
        for target in sorted(foreign_writes(source, record_fields(source)) - PROPERTY_SETTERS)
    ]
    assert writes == []
    assert setters_with_several_callers(MODULES) == {}
