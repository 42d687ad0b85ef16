# SPDX-License-Identifier: LGPL-2.1-or-later
"""Where Pacemaker runs the resources of a configuration, for the check of an import.

The status section of the CIB is replaced by that of a healthy cluster: every action and every fencing
succeeds, the quorum holds, and the resource agents report the same on all nodes.
"""

import shlex
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Final

from synod.base.ids import UnitName
from synod.importers.cib.load import Loaded, load
from synod.importers.cib.parse.document import Element
from synod.importers.cib.parse.resources import Configured
from synod.importers.cib.scheduler.schedule import plan
from synod.importers.cib.status import history
from synod.importers.cib.translate import ocf
from synod.importers.cib.translate.connectivity import healthy_attribute
from synod.importers.cib.translate.starts import startable
from synod.importers.cib.translate.translation import Translation
from synod.importers.comparison import Source
from synod.model.attributes import assignment_problem
from synod.model.ocf_rules import score_attribute
from synod.planner.core.facts import Kind, Role
from synod.sim.predict.model import PROMOTION_SCORE, Placement

_ROUNDS_MAX: Final = 4
"""Pacemaker plans again after each transition. A new node's promotion score, for one, counts only then."""
_ONLINE: Final = {"in_ccm": "true", "crmd": "online", "join": "member", "expected": "member"}
_FENCED: Final = {"in_ccm": "false", "crmd": "offline", "join": "down", "expected": "down"}

_Active = tuple[tuple[str, str, Role], ...]
"""The id of a primitive or an instance, its node in Pacemaker, and its role."""


def source_of(loaded: Loaded, result: Translation) -> Source:
    """Describe the cluster of a CIB. The units that are incomplete count as completed and started."""
    reported = dict(reported_attributes(loaded))
    commands = [
        ["set-attribute", node, name, value]
        for host, node in result.nodes.items()
        for name, value in reported.items()
        if name not in _permanent(loaded, host) and not assignment_problem(name, value)
    ]
    commands += [["ticket", "grant", name] for name in result.shared_tickets]
    commands += [["start", *units]] if (units := startable(result)) else []
    coordinator = loaded.inventory.members.nodes.get(loaded.options.tunables.coordinator)
    return Source(
        name="Pacemaker",
        position=(loaded.file, loaded.configuration.line),
        origins={unit: (loaded.file, element.line) for unit, element in result.origins.items()},
        nodes=sorted(result.nodes.values()),
        has_witness=result.has_witness,
        later_commands=[shlex.join(["synodctl", *words]) for words in commands],
        idle=_Forecast(
            loaded=loaded,
            result=result,
            reported=reported,
            coordinator=coordinator.attributes["#id"] if coordinator else "",
        ),
    )


def reported_attributes(loaded: Loaded) -> Iterator[tuple[str, str]]:
    """Yield the node attributes that resource agents write on a healthy node."""
    for one in loaded.inventory.all.values():
        if one.facts.kind is not Kind.PRIMITIVE or one.facts.is_orphan:
            continue
        if one.top.facts.is_promotable:
            yield score_attribute(one.facts.name), PROMOTION_SCORE
        name, value = healthy_attribute(loaded, one)
        if name:
            yield name, value


def _permanent(loaded: Loaded, host: str) -> set[str]:
    """Return the names of the attributes that the configuration gives to a node."""
    nodes = (one for section in loaded.configuration.all("nodes") for one in section.all("node"))
    own = (one for one in nodes if (one.get("uname") or one.id) == host)
    return {pair.get("name") or "" for one in own for pair in one.walk()}


@dataclass(frozen=True, slots=True, kw_only=True)
class _Forecast:
    loaded: Loaded
    result: Translation
    reported: Mapping[str, str]
    active: _Active = ()
    coordinator: str = ""
    """The id of the DC, which a rule can test. It stays until its node is lost."""

    @property
    def placement(self) -> dict[str, list[str]]:
        found: dict[str, list[str]] = {}
        for resource, host, role in self.active:
            one = self.loaded.inventory.all[resource]
            roles = self._units(one, Role.PROMOTED) if role is Role.PROMOTED else []
            for unit in (*self._units(one), *roles):
                found.setdefault(unit, []).append(self.result.nodes.get(host, host))
        return {unit: sorted(nodes) for unit, nodes in found.items()}

    def _units(self, one: Configured, role: Role = Role.UNKNOWN) -> list[str]:
        """Return the unit of a primitive or of its role, if it has one."""
        if one.top.facts.kind is Kind.BUNDLE:
            return self.result.of(one.top.facts.id, role)
        return self.result.of(one.facts.id if ocf.is_numbered(one) else one.facts.name, role)

    def after(self, lost: str, favoured: Placement) -> "_Forecast":
        online = [self.loaded.inventory.members.nodes[host] for host in self._hosts(lost)]
        ids = [node.attributes["#id"] for node in online if not node.is_remote]
        forecast = self if self.coordinator in ids else replace(self, coordinator=min(ids, default=""))
        for _ in range(_ROUNDS_MAX):
            before, forecast = forecast, forecast._transition(lost, favoured)
            if forecast.active == before.active:
                break
        return forecast

    def _hosts(self, lost: str) -> list[str]:
        names = self.result.nodes
        return [host for host in self.loaded.inventory.members.nodes if names.get(host, host) != lost]

    def _transition(self, lost: str, favoured: Placement) -> "_Forecast":
        state = load(self._cib(lost))
        hosts = {node: host for host, node in self.result.nodes.items()}

        def hosts_of(units: list[str]) -> frozenset[str]:
            return frozenset(hosts[node] for unit in units for node in favoured.get(UnitName(unit), ()))

        for one in state.inventory.all.values():
            if one.facts.kind is Kind.PRIMITIVE:
                one.facts.favoured = hosts_of(self._units(one))
                one.facts.favoured_promoted = hosts_of(self._units(one, Role.PROMOTED))
        places = (one for one in plan(state.cluster).places if one.resource in self.loaded.inventory.all)
        active = ((one.resource, host, role) for one in places for host, role in one.nodes)
        return replace(self, active=tuple(sorted(active)))

    def _cib(self, lost: str) -> Element:
        loaded = self.loaded
        # Pacemaker starts nothing while it lacks a fence device, but a node of Synod then has its watchdog.
        fences = loaded.options.tunables.fences and loaded.options.tunables.has_device
        values = {**loaded.options.values, "maintenance-mode": "false", "fencing-enabled": str(fences)}
        options = _pairs("cluster_property_set", values)
        sections = [one for one in loaded.configuration.children if one.tag != "crm_config"]
        configuration = Element("configuration", {}, [Element("crm_config", {}, [options]), *sections])
        online = self._hosts(lost)
        states = (
            self._node_state(host, is_online=host in online) for host in loaded.inventory.members.nodes
        )
        status = Element("status", {}, [*states, self._tickets()])
        attributes = {
            "have-quorum": "1",
            "dc-uuid": self.coordinator,
            "execution-date": str(loaded.options.seconds),
        }
        return Element("cib", attributes, [configuration, status])

    def _node_state(self, host: str, *, is_online: bool) -> Element:
        node, permanent = self.loaded.inventory.members.nodes[host], _permanent(self.loaded, host)
        values = {name: value for name, value in self.reported.items() if name not in permanent}
        histories = [self._history(resource, role) for resource, at, role in self.active if at == host]
        names = {"id": node.attributes["#id"], "uname": host}
        if not is_online:
            return Element("node_state", names | _FENCED)
        return Element(
            "node_state",
            names | _ONLINE,
            [
                Element("transient_attributes", {}, [_pairs("instance_attributes", values)]),
                Element("lrm", {}, [Element("lrm_resources", {}, histories)]),
            ],
        )

    def _history(self, resource: str, role: Role) -> Element:
        """Return a history with one recurring monitor, which needs no digest of the parameters."""
        one = self.loaded.inventory.all[resource]
        code = history.PROMOTED if role is Role.PROMOTED else history.OK
        entry = {"id": "monitor", "operation": "monitor", "interval": "1000", "call-id": "1"}
        entry |= {"rc-code": str(code), "op-status": str(history.DONE), "transition-key": f"0:0:{code}:0"}
        agent = {
            key: part for key, part in zip(("class", "provider", "type"), one.agent, strict=True) if part
        }
        name = one.facts.id if one.facts.is_unique else one.facts.name
        return Element("lrm_resource", {"id": name, **agent}, [Element("lrm_rsc_op", entry)])

    def _tickets(self) -> Element:
        shared = self.result.shared_tickets
        states = [one for section in self.loaded.status.all("tickets") for one in section.children]
        granted = [Element("ticket_state", {"id": name, "granted": "true"}) for name in shared]
        return Element("tickets", {}, [*(one for one in states if one.id not in shared), *granted])


def _pairs(tag: str, values: Mapping[str, str]) -> Element:
    return Element(tag, {}, [Element("nvpair", {"name": name, "value": values[name]}) for name in values])
