# SPDX-License-Identifier: LGPL-2.1-or-later
"""Asks Debian's crm_simulate where Pacemaker runs the resources of a CIB. It uses nothing of the importer.

Pacemaker breaks a tie by the load and the name of a node. To count equal scores as equal, the caller names
the nodes that it has chosen. Where crm_simulate shows such a node with the score of its own choice, that
node gets one more point, and the transition is computed again. No other score is ever changed.
"""

import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple
from xml.etree import ElementTree
from xml.etree.ElementTree import Element, SubElement

from harness import peers
from harness.packages import PACEMAKER_AND_POSTGRESQL
from synod.base.errors import SynodError

TRANSITIONS_MAX: Final = 4
TIMEOUT_SEC: Final = 300
_FENCING: Final = ("stonith-enabled", "fencing-enabled")
"""The second name is that of Pacemaker 3.0.2, which Debian's releases do not know."""
_ONLINE: Final = {"in_ccm": "true", "crmd": "online", "join": "member", "expected": "member"}
_OFF: Final = {"in_ccm": "false", "crmd": "offline", "join": "down", "expected": "down"}


class RefusedError(SynodError):
    """crm_simulate does not accept a CIB."""


class Subject(NamedTuple):
    """A primitive, an instance of a globally unique clone or a bundle, or the promoted role of one."""

    name: str
    is_role: bool = False


Places = Mapping[Subject, set[str]]


@dataclass(frozen=True, slots=True)
class Cib:
    """A configuration with a status. The methods return changed copies."""

    root: Element

    def healthy(self, attributes: Mapping[str, str], tickets: Sequence[str], now_sec: int) -> "Cib":
        """Return the cluster before its start. Each node gets the ``attributes`` that it lacks.

        The maintenance mode is off. So is fencing if there is no device, because nothing would start.
        """
        configuration, status = deepcopy(self.root.find("configuration")), Element("status")
        assert configuration is not None
        given = {
            one.get("name"): one.get("value", "") for one in configuration.iterfind("crm_config//nvpair")
        }
        has_device = (
            configuration.find(".//*[@class='stonith']") is not None or given.get("have-watchdog") == "true"
        )
        fences = next((given[name] for name in _FENCING if name in given), "true") if has_device else "false"
        values = {**dict.fromkeys(_FENCING, fences), "maintenance-mode": "false"}
        for options in configuration.iterfind("crm_config/cluster_property_set"):
            options[:] = [pair for pair in options if pair.get("name") not in values]
        for section in configuration.iterfind("crm_config"):
            _add_pairs(section, "cluster_property_set", "bench-options", values)
        for node in configuration.iterfind("nodes/node"):
            own = {pair.get("name") for pair in node.iter("nvpair")}
            lacking = {name: value for name, value in attributes.items() if name not in own}
            _add_pairs(node, "instance_attributes", f"bench-{node.get('id')}", lacking)
            SubElement(
                status, "node_state", id=node.attrib["id"], uname=node.get("uname", node.attrib["id"])
            )
        states = SubElement(status, "tickets")
        states.extend(one for one in self.root.iterfind("status/tickets/*") if one.get("id") not in tickets)
        states.extend(Element("ticket_state", id=name, granted="true") for name in tickets)
        # No schema allows a constraint for one instance of a clone, which a tie may need.
        fixed = {"validate-with": "none", "have-quorum": "1", "execution-date": str(now_sec)}
        root = Element("cib", self.root.attrib | fixed)
        root.attrib.pop("crm_feature_set", None)  # it may be that of a later release
        root.extend((configuration, status))
        return Cib(root)

    def without(self, lost: str) -> "Cib":
        """Return the cluster with all nodes online except ``lost``, which runs nothing."""
        root = deepcopy(self.root)
        names = {one.get("uname", one.get("id")) for one in root.iterfind("configuration/nodes/node")}
        for state in root.iterfind("status/node_state"):
            if state.get("uname") == lost:
                state[:] = []
            if state.get("uname") in names:
                state.attrib |= _OFF if state.get("uname") == lost else _ONLINE
        online = [one.attrib["id"] for one in root.iterfind("status/node_state[@crmd='online']")]
        if root.get("dc-uuid") not in online:
            root.set("dc-uuid", min(online, default=""))
        return Cib(root)

    def preferring(self, points: Sequence[tuple[Subject, str]]) -> "Cib":
        """Return the cluster with exactly these additional points, each for a resource on a node."""
        root = deepcopy(self.root)
        (section,) = root.iterfind("configuration/constraints")
        section[:] = [one for one in section if not one.get("id", "").startswith("bench-")]
        for number, (subject, node) in enumerate(points):
            role = {"role": "Promoted"} if subject.is_role else {}
            SubElement(
                section, "rsc_location", role, id=f"bench-{number}", rsc=subject.name, node=node, score="1"
            )
        return Cib(root)


def _add_pairs(parent: Element, tag: str, name: str, values: Mapping[str, str]) -> None:
    block = SubElement(parent, tag, id=name)
    block.extend(Element("nvpair", id=f"{name}-{key}", name=key, value=values[key]) for key in values)


@dataclass(frozen=True, slots=True)
class CrmSimulate:
    """The program in the root file system ``image``. Its input and output go to ``directory``."""

    image: Path
    directory: Path

    @classmethod
    def of_release(cls, release: str, directory: Path) -> "CrmSimulate":
        """Use the image of the lab's nodes, and build it if needed. No node boots, and no daemon starts."""
        return cls(peers.announce(release, PACEMAKER_AND_POSTGRESQL, "pacemaker"), directory)

    @property
    def command(self) -> tuple[str | Path, ...]:
        """The command line that runs the program on this machine, with the libraries of the image."""
        (loader,) = self.image.glob("usr/lib/*-linux-*/ld-linux*.so.*")
        schemas = self.image / "usr/share/pacemaker"
        environment = ("env", "-i", f"CIB_shadow_dir={self.directory}", f"PCMK_schema_directory={schemas}")
        return *environment, loader, "--library-path", loader.parent, self.image / "usr/sbin/crm_simulate"

    def read(self, path: Path) -> Cib:
        """Read a CIB, converted by Pacemaker to its newest schema unless it is of a later release."""
        cib = Cib(ElementTree.parse(path).getroot())
        with suppress(RefusedError):
            return self._run(cib)[0]
        return cib

    def settle(self, cib: Cib, chosen: Places) -> tuple[Cib, Places]:
        """Run transitions until the placement stays; ``chosen`` wins the ties. Raises RefusedError."""
        places: Places | None = None
        for _ in range(TRANSITIONS_MAX):
            before, (cib, places) = places, self._transition(cib, chosen)
            if places == before:
                break
        return cib, places or {}

    def _transition(self, cib: Cib, chosen: Places) -> tuple[Cib, Places]:
        points: list[tuple[Subject, str]] = []
        while True:
            after, report = self._run(cib.preferring(points), "--simulate", "--show-scores")
            places, owners = _read_status(report)
            ties = (one for one in _ties(report, owners, places, chosen) if one not in points)
            if (tie := next(ties, None)) is None:
                return after, places
            points.append(tie)

    def _run(self, cib: Cib, *options: str) -> tuple[Cib, Element]:
        """Return the CIB after the transition, and the report."""
        given, saved = self.directory / "input.xml", self.directory / "output.xml"
        ElementTree.ElementTree(cib.root).write(given)
        save = "--save-output" if options else "--save-input"
        argv = (*self.command, "--xml-file", given, save, saved, "--output-as=xml", *options)
        done = subprocess.run(argv, capture_output=True, timeout=TIMEOUT_SEC, check=False)
        if done.returncode:
            raise RefusedError(f"crm_simulate exits with {done.returncode}")
        return Cib(ElementTree.parse(saved).getroot()), ElementTree.fromstring(done.stdout)


_Owners = dict[str, tuple[str, str]]
"""The id of a primitive -> the name of its Subject, and the resource that a location has to name."""


def _read_status(report: Element) -> tuple[Places, _Owners]:
    places: dict[Subject, set[str]] = {}
    owners: _Owners = {}
    for top in report.iterfind("revised_cluster_status/resources/*"):
        is_anonymous = top.tag == "bundle" or (top.tag == "clone" and top.get("unique") == "false")
        for resource in top.iter("resource"):
            own = resource.attrib["id"]
            name = top.attrib["id"] if top.tag == "bundle" else own
            owners[own] = name, top.attrib["id"] if is_anonymous else own
            nodes = {node.attrib["name"] for node in resource.iterfind("node")}
            places.setdefault(Subject(name), set()).update(nodes)
            if resource.get("role") in ("Promoted", "Master"):
                places.setdefault(Subject(name, is_role=True), set()).update(nodes)
    return places, owners


def _ties(report: Element, owners: _Owners, places: Places, chosen: Places) -> Iterator[tuple[Subject, str]]:
    """Yield the locations that would break a tie in favour of ``chosen``, in the order of the decisions."""
    tables: dict[tuple[str, bool], dict[str, float]] = {}
    for one in report.iterfind("allocations/*"):
        own, node, score = one.attrib["id"], one.get("node"), float(one.attrib["score"])
        if one.tag == "promotion_score" and node:  # the instances compete with each other
            for name in _members(report, own):
                tables.setdefault((name, True), {})[node] = score
        elif one.get("function") == "pcmk__primitive_assign" and node:
            tables.setdefault((own, False), {})[node] = score
    for (own, is_role), table in tables.items():
        name, target = owners.get(own) or owners.get(own.rpartition(":")[0]) or ("", "")
        subject = Subject(name, is_role)
        ours, theirs = chosen.get(subject, set()), places.get(subject, set())
        scores = {node: table[node] for node in theirs if node in table}
        tied = {
            scores[node] for node in scores.keys() - ours if is_role or scores[node] == max(scores.values())
        }
        for node in sorted(ours - theirs):
            if table.get(node) in tied:
                yield Subject(target, is_role), node


def _members(report: Element, instance: str) -> list[str]:
    """Return the primitives of an instance of a promotable clone, without their numbers."""
    groups = (one for one in report.iterfind("revised_cluster_status//group") if one.get("id") == instance)
    return [one.attrib["id"] for group in groups for one in group] or [instance.rpartition(":")[0]]
