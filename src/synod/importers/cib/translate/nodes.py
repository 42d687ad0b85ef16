# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates the names of nodes, and their attributes to commands."""

import shlex
from dataclasses import dataclass, field
from typing import Final

from synod.base.ids import is_node_name, node_of_host
from synod.config.secrets import is_secret
from synod.importers.cib.load import Loaded
from synod.importers.cib.parse.document import Element
from synod.importers.cib.parse.rules import is_true
from synod.importers.cib.translate.translation import Translation
from synod.model.attributes import assignment_problem

STANDBY: Final = "standby"
"""The attribute that keeps per-node units off a node in standby, since a drain does not."""


@dataclass(slots=True, kw_only=True)
class Nodes:
    """The nodes that can join a cluster."""

    names: dict[str, str] = field(default_factory=dict)
    """The name in Pacemaker -> the name in Synod."""
    attributes: dict[str, dict[str, str]] = field(default_factory=dict)
    """The name in Pacemaker -> the attributes that the commands set."""
    permanent: set[str] = field(default_factory=set)
    """The names of the attributes that the configuration, and not the status, gives to any node."""
    standby: dict[str, Element] = field(default_factory=dict)
    """The name in Synod of each node in standby -> the element that says so."""


def node_name(host: str) -> str:
    """Return the name with which a host joins a cluster: its first label in lower case; "" if invalid."""
    name = node_of_host(host)
    return name if is_node_name(name) else ""


def translate_nodes(loaded: Loaded, result: Translation, *, counts_room: bool) -> Nodes:
    """Add the commands for the nodes, with their capacities if ``counts_room``. Raises ConfigError."""
    nodes, hosts = Nodes(), dict[str, str]()
    section = loaded.configuration.first("nodes") or Element("nodes", {})
    elements = {element.get("uname") or element.id: element for element in section.all("node")}
    for host, node in loaded.inventory.members.nodes.items():
        connection = loaded.inventory.all.get(node.connection)
        if connection is not None and connection.is_bundled:
            continue
        element = elements.get(host) or Element("node", {}, line=loaded.configuration.line)
        name = node_name(host)
        if not name:
            result.drop_all(element, f"node {host}", "a node name must be a valid host name")
            continue
        if hosts.setdefault(name, host) != host:
            problem = f"the nodes {hosts[name]} and {host} would both be named {name}"
            raise result.error(element, f"{problem}; give them different host names in this file")
        if name != host:
            result.change(element, f"node {host}", f"its name is {name}")
        nodes.names[host], nodes.attributes[host] = name, {}
        for block in element.all("instance_attributes", *(["utilization"] if counts_room else [])):
            for pair in block.all("nvpair"):
                _set(pair, host, nodes, result)
    return nodes


def keep_off_standby(nodes: Nodes, result: Translation) -> None:
    """Keep the per-node units off the nodes in standby. The units must have their Instances=."""
    units = [unit for unit, keys in result.units.items() if keys.get("Instances") == ["all"]]
    for node, pair in nodes.standby.items() if units else ():
        result.commands.append(f"synodctl set-attribute {node} {STANDBY} on")
        hint = f"to end it, run: synodctl undrain {node}; synodctl set-attribute {node} {STANDBY} off"
        result.change(pair, f"{node}: {STANDBY}", hint)
        for unit in units:
            result.say(unit, "Where", f"{STANDBY}!=on")


def _set(pair: Element, host: str, nodes: Nodes, result: Translation) -> None:
    name, value, node = pair.get("name") or "", pair.get("value") or "", nodes.names[host]
    nodes.permanent.add(name)
    if name in ("standby", "maintenance"):
        result.commands += [f"synodctl drain {node}"] if is_true(value) else []
        result.tick(pair)
        if name == STANDBY and is_true(value):
            nodes.standby[node] = pair
        if name == "maintenance" and is_true(value):
            result.change(pair, f"{host}: maintenance", "the node is drained; stop its resources by hand")
    elif value and not assignment_problem(name, value) and not is_secret(name, value.replace("|", ",")):
        nodes.attributes[host][name] = value
        options_end = ["--"] if value.startswith("-") else []
        result.commands.append(shlex.join(["synodctl", "set-attribute", *options_end, node, name, value]))
        result.tick(pair)
