# SPDX-License-Identifier: LGPL-2.1-or-later
"""Verbs for the cluster and its nodes. Each sends a request to the agent and prints the reply."""

import re
import sys
from typing import BinaryIO

import click

from synod.api import methods
from synod.api.client import AgentError
from synod.api.dates import format_date
from synod.api.methods import Method, ReplyT
from synod.api.parameters import (
    AttributeParams,
    ConfirmOffParams,
    DrainParams,
    FenceParams,
    ForceParams,
    InitParams,
    JoinParams,
    NodeParams,
    RoleParams,
    TokenParams,
)
from synod.api.problems import require_member
from synod.api.replies import NodeInfo
from synod.api.validation import ParamsT
from synod.base.errors import (
    NoSuchObjectError,
    RefusedError,
    SynodError,
    UsageError,
)
from synod.base.exits import ExitStatus
from synod.base.ids import state_word
from synod.base.usec import USEC_PER_SEC
from synod.cli.common.names import Address, Node, Span
from synod.cli.common.options import Session, data_options, json_option, pass_session, request_options
from synod.cli.common.output import Output

ROLES = ("automatic", "voter", "satellite", "witness")
TOKEN_LINE_BYTES_MAX = 256
"""Longer than any token, so that a wrong file is not read to its end."""

_address_option = click.option(
    "--address",
    type=Address(),
    metavar="ADDR",
    multiple=True,
    help="IP address at which other nodes reach this node; repeat it for each link. Detected by default.",
)
token_file_option = click.option(
    "--token-file",
    type=click.File("rb"),
    metavar="FILE",
    help="Read the token from FILE instead of standard input.",
)
Addresses = tuple[tuple[str, int | None], ...]


def read_token(text: str | None, file: BinaryIO | None, verb: str) -> str:
    """Return the token that ``verb`` has printed, by default from standard input. Raises UsageError."""
    if text is not None:
        if file is not None:
            raise UsageError("give either --token or --token-file")
        return text
    file = file or sys.stdin.buffer
    if file.isatty():
        return str(click.prompt("Token", hide_input=True, err=True)).strip()
    if not (text := file.readline(TOKEN_LINE_BYTES_MAX).decode(errors="replace").strip()):
        name = "standard input" if file is sys.stdin.buffer else f"'{file.name}'"
        raise UsageError(
            f"the first line of {name} is empty; 'synodctl {verb}' on a member prints the token"
        )
    return text


def _address_list(addresses: Addresses) -> tuple[str | None, int | None]:
    """Return the address list and the port that the --address options give. Raises UsageError."""
    ports = {port for _, port in addresses if port is not None}
    if len(ports) > 1:
        raise UsageError("a node has the same port on all its addresses; give only one port with --address")
    return " ".join(host for host, _ in addresses) or None, min(ports, default=None)


def _enroll(session: Session, method: Method[ParamsT, ReplyT], params: ParamsT) -> ReplyT:
    """Send ``init`` or ``join``. Restart an agent that refuses because synod.conf is newer than it is.

    The package starts the agent, so settings are normally written later. It runs no units yet.
    """
    try:
        return session.change(method, params).data
    except AgentError as error:
        if error.status != ExitStatus.NOT_CONFIGURED:
            raise
        status = session.inquire(methods.STATUS).data
        if status["member"] is True or "changed_settings" not in status:
            raise
        keys = " ".join(status["changed_settings"])
    import subprocess  # the other verbs start faster without it

    session.output.note(f"Restarting the agent, to apply {keys} of synod.conf.")
    if subprocess.call(["systemctl", "restart", "synod.service"]):
        raise SynodError("the agent could not be restarted; nothing was changed; see: journalctl -u synod")
    return session.change(method, params).data


@click.command()
@click.option("--name", "cluster", required=True, metavar="CLUSTER", help="Name of the new cluster.")
@_address_option
@json_option
@request_options
@pass_session
def init(session: Session, cluster: str, address: Addresses) -> None:
    """Create a cluster on this node, and print the command that adds another node."""
    host, port = _address_list(address)
    data = _enroll(session, methods.INIT, InitParams(cluster=cluster, address=host, port=port))
    if session.output.is_json:
        session.output.data(data)
        return
    is_old = data["already"]
    session.output.note(
        f"This node is already a member of the cluster '{cluster}'."
        if is_old
        else f"Created the cluster '{cluster}' with this node as its first member."
    )
    session.output.note(data["note"])
    session.output.note("To add another node, run this command on it (the token is valid once, for 1 h):")
    for line in data["join"].splitlines():
        session.output.line(line)


@click.command()
@click.option(
    "--role",
    type=click.Choice(ROLES[1:]),
    default=None,
    help="The role of the node that joins. By default that node chooses.",
)
@click.option(
    "--ttl",
    type=Span(),
    metavar="SPAN",
    default=None,
    help="How long the token is valid. One hour by default.",
)
@json_option
@request_options
@pass_session
def token(session: Session, role: str | None, ttl: int | None) -> None:
    """Print a new single-use token with which a node can join."""
    limits = TokenParams() if role is None else TokenParams(role=role)
    if ttl is not None:
        limits["ttl_usec"] = ttl
    data = session.change(methods.TOKEN, limits).data
    if session.output.is_json:
        session.output.data(data)
    else:
        session.output.line(data["token"])


@click.command()
@click.argument("member", type=Address(), metavar="ADDR")
@click.option(
    "--token", "join_token", metavar="TOKEN", help="Give the token here, where all users can see it."
)
@token_file_option
@click.option(
    "--role",
    type=click.Choice(ROLES),
    default="automatic",
    show_default=True,
    help="Whether this node votes; a witness votes and runs no units.",
)
@_address_option
@click.option("--force", is_flag=True, help="Join even if this machine runs a copy of an exclusive unit.")
@request_options
@pass_session
def join(
    session: Session,
    member: tuple[str, int | None],
    join_token: str | None,
    token_file: BinaryIO | None,
    role: str,
    address: Addresses,
    force: bool,
) -> None:
    """Join the cluster that has a member at ADDR."""
    join_token = read_token(join_token, token_file, "token")
    host, port = member
    own_address, own_port = _address_list(address)
    if own_port is not None:
        raise UsageError("a node that joins listens on the default port; give --address without a port")
    params = JoinParams(address=host, port=port, token=join_token, role=role, own_address=own_address)
    if force:
        params["force"] = True
    data = _enroll(session, methods.JOIN, params)
    is_old = data["already"]
    session.output.note(
        f"This node {'is already' if is_old else 'is now'} a member of the cluster '{data['cluster']}'."
    )
    if "note" in data:
        session.output.note(data["note"])
    for line in data.get("row", ()):
        session.output.note(line)


@click.command()
@click.argument("node", type=Node())
@request_options
@pass_session
def remove(session: Session, node: str) -> None:
    """Remove a node that has left, is off or was fenced; its certificate is no longer accepted."""
    if not session.change(methods.REMOVE, NodeParams(node=node)).text:
        session.output.note(f"Removed {node} from the cluster.")


@click.command()
@click.argument("node", type=Node())
@click.option(
    "--action",
    type=click.Choice(("off", "reboot")),
    default=None,
    help="Leave the node off, or power it on again. By default, the device's Action= decides.",
)
@click.option("--force", is_flag=True, help="Continue even if the cluster would lose its quorum.")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@request_options
@pass_session
def fence(session: Session, node: str, action: str | None, force: bool, yes: bool) -> None:
    """Power a node off with a fence device, so that its units can start elsewhere."""
    risk = f"cuts the power of '{node}' without a shutdown"
    if not (yes or (sys.stdin.isatty() and click.confirm(f"This {risk}. Go on?", err=True))):
        raise RefusedError(f"this {risk}; nothing was switched; to confirm, repeat this command with --yes")
    proof = session.long_change(methods.FENCE, FenceParams(node=node, action=action, force=force)).text
    if proof:
        session.output.line(re.sub(r"(?<= )@(\d{1,11})\b", _as_date, proof, count=1))


def _as_date(seconds: re.Match[str]) -> str:
    return format_date(int(seconds[1]) * USEC_PER_SEC)


@click.command("confirm-off")
@click.argument("node", type=Node())
@click.option("--force", is_flag=True, help="Another machine answers at its address; see also synodctl(1).")
@click.option("--yes", is_flag=True, help="The machine is powered off; Synod cannot verify this.")
@request_options
@pass_session
def confirm_off(session: Session, node: str, force: bool, yes: bool) -> None:
    """Confirm that a lost node is powered off, so that its units can start elsewhere."""
    if not yes:
        raise RefusedError(
            f"if '{node}' is still running, its units will run twice; make sure that it is powered off, "
            "then repeat this command with --yes"
        )
    params = ConfirmOffParams(node=node, force=True) if force else ConfirmOffParams(node=node)
    session.change(methods.CONFIRM_OFF, params)


@click.command()
@click.argument("node", type=Node())
@click.option("--wait", is_flag=True, help="Wait until the units are active on other nodes, or cannot be.")
@request_options
@pass_session
def drain(session: Session, node: str, wait: bool) -> None:
    """Move the exclusive units off a node, and place no more there."""
    session.change(methods.DRAIN, DrainParams(node=node, wait=wait), waits_for_units=wait)


@click.command()
@click.argument("node", type=Node())
@request_options
@pass_session
def undrain(session: Session, node: str) -> None:
    """Let a drained node run units again."""
    if not session.change(methods.UNDRAIN, NodeParams(node=node)).text:
        session.output.note(f"{node} may run units again.")


@click.command()
@request_options
@pass_session
def pause(session: Session) -> None:
    """Suspend automatic starts, stops, moves and recovery in the whole cluster."""
    session.output.is_verbose = True
    if not session.change(methods.PAUSE).text:
        session.output.note("The cluster is paused; to end that, run: synodctl resume")


@click.command()
@request_options
@pass_session
def resume(session: Session) -> None:
    """End a pause, and recover the units that went down during it."""
    if not session.change(methods.RESUME).text:
        session.output.note("The cluster is no longer paused.")


@click.command()
@click.option("--all", "is_all", is_flag=True, help="Required, to confirm that every node is meant.")
@click.option("--force", is_flag=True, help="Continue even if some nodes cannot be told; they stay on.")
@request_options
@pass_session
def poweroff(session: Session, is_all: bool, force: bool) -> None:
    """Stop all units in order and power off all nodes; the units return at the next boot."""
    if not is_all:
        raise UsageError(
            "this powers off every node of the cluster; confirm that with --all, or power off only this "
            "node with: systemctl poweroff"
        )
    session.output.is_verbose = True
    session.change(methods.POWEROFF, ForceParams(force=True) if force else ForceParams())


@click.command("set-role")
@click.argument("node", type=Node())
@click.argument("role", type=click.Choice(("voter", "satellite", "automatic")), metavar="ROLE")
@request_options
@pass_session
def set_role(session: Session, node: str, role: str) -> None:
    """Set whether a node votes: ROLE is voter, satellite or automatic.

    The node keeps the rights and the keys with which it joined.
    """
    session.output.is_verbose = True
    session.change(methods.SET_ROLE, RoleParams(node=node, role=role))


@click.command("set-attribute")
@click.argument("node", type=Node())
@click.argument("name")
@click.argument("value")
@click.option("--runtime", is_flag=True, help="The value lasts only until the node boots again.")
@request_options
@pass_session
def set_attribute(session: Session, node: str, name: str, value: str, runtime: bool) -> None:
    """Set an attribute of a node, for use in placement; an empty VALUE removes it."""
    params = AttributeParams(node=node, name=name, value=value)
    if runtime:
        params["runtime"] = True
    session.change(methods.SET_ATTRIBUTE, params)


@click.command("get-attribute")
@click.argument("node", type=Node())
@click.argument("name", required=False)
@request_options
@data_options
@pass_session
def get_attribute(session: Session, node: str, name: str | None) -> None:
    """Print the value of one attribute of a node, or all of them as NAME=VALUE."""
    rows = [row for row in session.query(methods.LIST_NODES) if row["name"] == node]
    if not rows:
        raise NoSuchObjectError(f"'{node}' is not a node of this cluster; see: synodctl list-nodes")
    attributes = rows[0]["attributes"]
    if name is not None and name not in attributes:
        raise NoSuchObjectError(f"'{node}' has no attribute '{name}'")
    if session.output.is_json:
        session.output.data(attributes if name is None else attributes[name])
    elif name is None:
        session.output.properties(attributes)
    else:
        session.output.line(attributes[name])


@click.command("check-attribute")
@click.argument("conditions", metavar="[!]CONDITION...", nargs=-1, required=True)
@request_options
@pass_session
def check_attribute(session: Session, conditions: tuple[str, ...]) -> None:
    """Fail unless the attributes of this node meet all conditions, such as 'pingd>0'."""
    from synod.config.terms import parse_condition  # loads the model, which the other verbs do not need
    from synod.model.attributes import is_built_in

    try:
        parsed = {text: parse_condition(text.removeprefix("!")) for text in conditions}
    except ValueError as error:
        raise UsageError(f"invalid condition: {error}") from None
    if built_in := [one.attribute for one in parsed.values() if is_built_in(one.attribute)]:
        raise UsageError(f"the attribute '{built_in[0]}' is built in; use Where= or Ticket= instead")
    status = require_member(session.query(methods.STATUS))
    values = next((row["attributes"] for row in status["nodes"] if row["name"] == status["node"]), {})
    for text, condition in parsed.items():
        value = values.get(condition.attribute)
        if condition.holds(value) == text.startswith("!"):
            raise SynodError(f"{text} does not hold here: {condition.attribute} is {value or 'not set'}")


@click.command("list-nodes")
@request_options
@data_options
@pass_session
def list_nodes(session: Session) -> None:
    """List the nodes of the cluster."""
    session.open_pager()
    data = session.query(methods.LIST_NODES)
    if session.output.is_json:
        session.output.data(data)
    else:
        print_nodes(session.output, data)


def print_nodes(output: Output, rows: list[NodeInfo], noun: str = "node") -> None:
    """Print the rows of list-nodes; without their number if ``noun`` is empty."""
    columns: dict[str, list[object]] = {
        "NODE": [row["name"] for row in rows],
        "ADDRESS": [*map(_endpoint, rows)],
        "ROLE": [row["role"] for row in rows],
        "STATE": [state_word(row["state"]) for row in rows],
        "LEADER": [row["leader"] for row in rows],
    }
    if any(row["child"] for row in rows):
        columns["PARENT"] = [row["parent"] for row in rows]
        preferences = ["avoided" if row["avoided"] else row["preferred_parent"] for row in rows]
        if any(preferences):
            columns["PREFERENCE"] = [*preferences]
    output.table(list(columns), zip(*columns.values(), strict=True), noun)


def _endpoint(row: NodeInfo) -> str:
    """Return the node's addresses as one word, each with the state of its link if that needs attention."""
    return ",".join(
        _with_port(link["address"], row["port"])
        + ("" if link["state"] in ("up", "unknown") else f"({link['state']})")
        for link in row["links"]
    )


def _with_port(address: str, port: int) -> str:
    host = f"[{address}]" if ":" in address else address
    return f"{host}:{port}" if port else address
