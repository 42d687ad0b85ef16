# SPDX-License-Identifier: LGPL-2.1-or-later
"""The command lines and outputs of the Pacemaker programs that OCF resource agents call (pure).

Only the forms that Debian's resource agents use are served; see PACEMAKER'S PROGRAMS in
synod-ocf@.service(8). Source: the manual pages and the outputs of Pacemaker 3.0.0.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from getopt import GetoptError, gnu_getopt
from html import escape
from typing import Final
from zlib import crc32

from synod.base.ids import NodeName, node_name
from synod.base.ocf import Operation
from synod.model.attributes import INFINITY
from synod.model.commands import NodeState
from synod.model.ocf import SetOcfAttribute
from synod.model.ocf_rules import score_attribute
from synod.model.rows import NodeRow
from synod.model.state import ClusterState

NOT_IMPLEMENTED: Final = 3
NOT_PERMITTED: Final = 4
NEVER_SET: Final = 78
NO_SUCH_OBJECT: Final = 105

_OPTIONS: Final = {
    # Each word lists the spellings of one option, and ends with "=" if that takes a value.
    "crm_attribute": "node,N= name,n,attr-name= update,v,attr-value= query,G,get-value delete,D,delete-attr "
    "quiet,q,Q lifetime,l= type,t= set-name,s= default,d= promotion,p resource,r=",
    "attrd_updater": "node,N= name,n= update,U,v,B,update-both= query,Q delete,D quiet,q private,p delay,d= "
    "lifetime,l= section,S= set,s=",
    "crm_node": "name,n cluster-id,i list,l partition,p quorum,q",
    "crm_mon": "one-shot,1 inactive,r as-xml,X output-as=",
}
_PERMANENT: Final = ("forever", "nodes")
_RUNTIME: Final = ("reboot", "status")


@dataclass(frozen=True, slots=True, kw_only=True)
class Caller:
    """The instance whose resource agent (``ocf:PROVIDER:TYPE``) has called."""

    node: NodeName
    resource: str
    agent: str


@dataclass(frozen=True, slots=True)
class Answer:
    """An exit status, and the output: for standard output after a success, else for standard error."""

    status: int
    text: str = ""


def run_program(
    argv: Sequence[str], caller: Caller, state: ClusterState, *, is_quorate: bool, has_own_writes: bool
) -> Answer | SetOcfAttribute:
    """Return the answer, or the command to commit; its ``boot`` is empty.

    ``has_own_writes`` says that no write of the caller is pending, so an unchanged value needs no entry.
    """
    try:
        program, options = _parse(argv)
        if program == "crm_node":
            return Answer(0, _node_facts(options, caller, state, is_quorate=is_quorate))
        if program == "crm_mon":
            if "as-xml" not in options and options.get("output-as") != "xml":
                raise GetoptError("only the XML output exists")
            return Answer(0, "\n".join(_status_lines(caller, state)))
        command = _assignment(program, options, caller)
    except GetoptError as error:
        return Answer(NOT_IMPLEMENTED, f"Synod does not serve this call: {error}; see synod-ocf@.service(8)")
    value = _read(command, state)
    if "update" in options or "delete" in options:
        is_known = has_own_writes and (is_quorate or command.target == caller.node)
        return Answer(0) if is_known and value == command.value else command
    if program == "attrd_updater":
        line = f'name="{command.name}" host="{command.target}" value="{value}"'
        return Answer(0, line) if value else Answer(NEVER_SET)
    if not value and "default" not in options:
        return Answer(NO_SUCH_OBJECT)
    value = value or options["default"]
    scope = "status" if command.is_runtime else "nodes" if command.target else "crm_config"
    return Answer(0, value if "quiet" in options else f"scope={scope} name={command.name} value={value}")


def _parse(argv: Sequence[str]) -> tuple[str, dict[str, str]]:
    """Return the program, and its options by their first spelling. Raises GetoptError."""
    program, *words = argv
    if program == "crm_master":
        program, words = "crm_attribute", ["--promotion", "--lifetime=forever", *words]
    if program not in _OPTIONS:
        raise GetoptError(" ".join(argv))
    short, long, meanings = "", [], {}
    for word in _OPTIONS[program].split():
        spellings, equals, _ = word.partition("=")
        for one in spellings.split(","):
            meanings[one] = spellings.partition(",")[0]
            if len(one) == 1:
                short += one + (equals and ":")
            else:
                long.append(one + equals)
    pairs, rest = gnu_getopt(words, short, long)
    options = {meanings[name.lstrip("-")]: value for name, value in pairs}
    if "promotion" in options and rest:  # getopt has no optional values
        options["resource"] = rest.pop()
    if rest:
        raise GetoptError(f"unexpected argument '{rest[0]}'")
    return program, options


def _assignment(program: str, options: dict[str, str], caller: Caller) -> SetOcfAttribute:
    """Name the attribute of a call. The value is empty unless the call is an update."""
    name, value = options.get("name", ""), options.get("update", "")
    store = (
        options.get("lifetime") or options.get("type") or ("nodes" if "node" in options else "crm_config")
    )
    if program == "attrd_updater":
        store = "reboot"
    elif "promotion" in options:
        name = score_attribute(options.get("resource", caller.resource))
        store = options.get("lifetime", "reboot")
    if not name or store not in (*_PERMANENT, *_RUNTIME, "crm_config"):
        raise GetoptError(
            f"unknown type or lifetime '{store}'" if name else "the attribute's name is missing"
        )
    if name.startswith(score_attribute("")) and value in ("INFINITY", "+INFINITY"):
        value = str(INFINITY)  # Where= compares only numbers
    return SetOcfAttribute(
        node=caller.node,
        boot="",
        resource=caller.resource,
        name=name.removeprefix("#"),
        value=value,
        target="" if store == "crm_config" else node_name(options.get("node") or caller.node),
        is_runtime=store in _RUNTIME,
    )


def _read(command: SetOcfAttribute, state: ClusterState) -> str:
    if not command.target:
        return dict(state.resource(command.resource).resource.values).get(command.name, "")
    node = state.nodes.get(NodeName(command.target))
    if node is None or (command.is_runtime and not _may_be_up(node, command.node, state)):
        return ""
    instance = state.resource(command.resource).resource.instance(command.target)
    if command.is_runtime and instance is not None and instance.was_primary:
        return ""  # mariadb elects no primary while the fenced one has a score
    return (node.boot_attributes if command.is_runtime else node.attributes).get(command.name, "")


def _may_be_up(node: NodeRow, me: NodeName, state: ClusterState) -> bool:
    """Whether a node may return without a boot, and therefore counts as online.

    Resource agents do not withdraw the score of an offline node, because Pacemaker would reboot that node.
    Here a standby can return from a partition with its old data and its runtime attributes.
    """
    return node.name == me or not (node.state is NodeState.LEFT or node.is_proved_off or state.is_off(node))


def _id_of(node: NodeName) -> int:
    """Resource agents derive the keys of SCSI reservations from the id, so it must never change."""
    return crc32(node.encode()) >> 1


def _numbered(state: ClusterState) -> list[tuple[int, NodeRow]]:
    """List the members with their ids."""
    return [
        (_id_of(name), row) for name, row in sorted(state.nodes.items()) if row.state is not NodeState.LEFT
    ]


def _node_facts(options: dict[str, str], caller: Caller, state: ClusterState, *, is_quorate: bool) -> str:
    nodes = [(number, one.name, _may_be_up(one, caller.node, state)) for number, one in _numbered(state)]
    if "partition" in options:
        return " ".join(name for _, name, is_up in nodes if is_up)
    if "list" in options:
        return "\n".join(f"{number} {name} {'member' if is_up else 'lost'}" for number, name, is_up in nodes)
    if "quorum" in options:
        return str(int(is_quorate))
    return str(_id_of(caller.node)) if "cluster-id" in options else caller.node


def _status_lines(caller: Caller, state: ClusterState) -> Iterator[str]:
    """Resource agents search this XML line by line, so the order of the attributes matters."""
    yield '<pacemaker-result api-version="2.38">'
    yield "<nodes>"
    for number, node in _numbered(state):
        online, standby, unclean = (
            str(fact).lower()
            for fact in (_may_be_up(node, caller.node, state), node.is_drained, node.state is NodeState.LOST)
        )
        yield (
            f'<node name="{node.name}" id="{number}" online="{online}" standby="{standby}" '
            f'unclean="{unclean}" type="member"/>'
        )
    yield "</nodes>"
    yield f'<resources><clone id="{escape(caller.resource)}-clone">'
    rules = state.resource(caller.resource)
    members, reports = (
        rules.members(caller.node),
        {str(one.node): one.report for one in rules.resource.instances},
    )
    has_roles = f"synod-ocf-promoted@{caller.resource}.service" in state.rows
    for name in members.promoted + members.unpromoted:
        is_promoted = name in members.promoted and not reports[name].is_in(Operation.PROMOTE)
        failed = str(reports[name].has_failed).lower()
        role = "Promoted" if is_promoted else "Unpromoted" if has_roles else "Started"
        yield (
            f'<resource id="{escape(caller.resource)}" resource_agent="{escape(caller.agent)}" '
            f'role="{role}" active="true" orphaned="false" failed="{failed}">'
            f'<node name="{name}"/></resource>'
        )
    yield "</clone></resources>"
    yield "</pacemaker-result>"
