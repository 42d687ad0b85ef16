# SPDX-License-Identifier: LGPL-2.1-or-later
"""Builds small CIBs, imports them, and checks each result with ``synodctl verify``."""

import json
from collections.abc import Sequence
from pathlib import Path
from xml.sax.saxutils import quoteattr

from click.testing import CliRunner

from synod.cli.main import synodctl

NODES = "".join(f'<node id="{name}" uname="{name}"/>' for name in ("n1", "n2", "n3"))
PAIR = NODES.rpartition("<node")[0]


def pairs(values: dict[str, str], tag: str = "instance_attributes") -> str:
    inner = "".join(f"<nvpair name={quoteattr(name)} value={quoteattr(values[name])}/>" for name in values)
    return f"<{tag}>{inner}</{tag}>"


def meta(**values: str) -> str:
    return pairs({name.replace("_", "-"): value for name, value in values.items()}, "meta_attributes")


def primitive(name: str, agent: str, inner: str = "", /, **parameters: str) -> str:
    """Return a resource with a fence agent, or with an OCF agent of the provider heartbeat."""
    kind = 'class="stonith"' if "fence_" in agent else 'class="ocf" provider="heartbeat"'
    return f'<primitive id="{name}" {kind} type="{agent}">{pairs(parameters)}{inner}</primitive>\n'


def properties(**values: str) -> str:
    options = pairs(
        {name.replace("_", "-"): value for name, value in values.items()}, "cluster_property_set"
    )
    return f"<crm_config>{options}</crm_config>"


def services(*names: str) -> str:
    return "".join(f'<primitive id="{name}" class="systemd" type="{name}"/>\n' for name in names)


def cib(resources: str, constraints: str = "", nodes: str = NODES, more: str = "", status: str = "") -> str:
    return (
        f"<cib><configuration><nodes>{nodes}</nodes>\n<resources>{resources}</resources>\n"
        f"<constraints>{constraints}</constraints>{more}</configuration><status>{status}</status></cib>"
    )


class Imported:
    """The result of an import into ``root``, in which verify has found no error but ``error``."""

    def __init__(
        self, root: Path, text: str, error: str = "", options: Sequence[str] = ("--no-simulation",)
    ) -> None:
        (path := root.parent / "cib.xml").write_text(text)
        self.printed = _call("import", "cib", str(path), "--to", str(root), "--json=short", "-q", *options)
        self._data = json.loads(self.printed)
        self.files = {name: (root / name).read_text() for name in self._data["files"]}
        self.commands: list[str] = self._data["commands"]
        starts = [one.split()[2:] for one in self.commands if one.startswith("synodctl start")]
        (self.started,) = starts or [[]]
        findings = json.loads(_call("verify", "--json=short", status=int(bool(error))))
        assert {one["code"] for one in findings if one["severity"] == "error"} == {error} - {""}

    def lines(self, name: str, *prefixes: str) -> list[str]:
        """Return the lines of a file or of a unit's drop-in; with prefixes, only those that have one."""
        (path,) = (one for one in self.files if one.endswith((f"/{name}", f"/{name}.d/50-cib.conf")))
        return [line for line in self.files[path].splitlines()[1:] if line.startswith(prefixes or "")]

    def remarks(self, kind: str) -> dict[str, str]:
        """Return the hint of each remark."""
        return {one["what"]: one["hint"] for one in self._data[kind]}


def _call(*words: str, status: int = 0) -> str:
    found = CliRunner().invoke(synodctl, words, catch_exceptions=False, standalone_mode=False)
    assert (found.return_value or 0) == status, found.output
    return found.output
