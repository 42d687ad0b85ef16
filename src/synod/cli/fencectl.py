# SPDX-License-Identifier: LGPL-2.1-or-later
"""fencectl(1). Root uses the fence daemon's socket, and so needs no bus; others use org.synod1.Fence(5)."""

import asyncio
import contextlib
import os
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any, Final, NoReturn

import click
from click.shell_completion import CompletionItem

from synod import __version__
from synod.base.errors import RefusedError, SynodError
from synod.base.exits import ExitStatus
from synod.base.usec import USEC_PER_SEC, format_span
from synod.cli.common import names, options
from synod.cli.common.options import SETTINGS, Session, pass_session
from synod.cli.common.output import error as print_error
from synod.cli.common.program import run_and_exit
from synod.config.finding import Finding, Severity
from synod.fence.core.results import Outcome, Power
from synod.fenced.progress import ask_with_progress
from synod.host.paths import Paths

PROGRAM: Final = "fencectl"
_NO_DEVICE: Final = "add a file to /etc/synod/fence.d/, see synod.fence(5)"


class Node(names.Node):
    """The name of a node in the device files."""

    def shell_complete(
        self, ctx: click.Context, param: click.Parameter, incomplete: str
    ) -> list[CompletionItem]:
        """Offer the nodes that the daemon knows."""
        try:
            rows = _ask(Session(timeout_usec=names.COMPLETION_USEC, may_ask_password=False), "List")["nodes"]
        except SynodError:
            return []
        return [CompletionItem(row["node"]) for row in rows if row["node"].startswith(incomplete)]


def _common(command: options.Command) -> options.Command:
    with_requests = options.timeout_option(options.no_ask_password_option(command))
    return options.data_options(options.quiet_option(with_requests))


@click.group(cls=names.VerbGroup, no_args_is_help=False, context_settings=SETTINGS)
@_common
@click.version_option(__version__, prog_name=PROGRAM, message="%(prog)s %(version)s")
def fencectl() -> None:
    """Switch machines off and on through their fence devices."""


def _verb(name: str) -> Callable[[Callable[..., Any]], click.Command]:
    return lambda function: fencectl.command(name)(_common(pass_session(function)))


_node = click.argument("node", type=Node())
_wait = click.option("--wait", is_flag=True, help="After a failure, try again until there is a proof.")
_no_delay = click.option("--no-delay", is_flag=True, help="Skip the delays that the node's files set.")


@_verb("list-agents")
def list_agents(session: Session) -> None:
    """List the installed fence agents."""
    from synod.fence.agent import Catalog  # not for the verbs that fence, which must start fast

    found = Catalog().names()
    if session.output.is_json:
        session.output.data(found)
    else:
        session.output.table(("AGENT",), ([name] for name in found), "agent")


@_verb("describe")
@click.argument("agent")
def describe(session: Session, agent: str) -> None:
    """Show the options and actions of a fence agent."""
    from synod.fence.agent import PATH, Catalog
    from synod.fence.config import RESERVED
    from synod.fence.rules import verdict

    file = Path(agent).absolute()
    if "/" in agent and file.name in Catalog(str(file.parent)).names():  # never run a program like reboot
        found = asyncio.run(Catalog(f"{file.parent}:{PATH}").describe(file.name))
    else:
        found = asyncio.run(Catalog().describe(agent))
    current = [one for name, one in found.parameters.items() if name == one.name and name not in RESERVED]
    facts = {
        "agent": agent,
        "summary": found.summary,
        "description": found.description,
        "actions": list(found.actions),
        "use": verdict(found) or "accepted",
    }
    if session.output.is_json:
        session.output.data(facts | {"options": [asdict(one) for one in current]})
        return
    session.output.fields((key.title(), value) for key, value in facts.items())
    session.output.line("")
    rows = [
        (
            one.name,
            one.kind,
            one.is_required,
            one.default,
            f"{one.summary} (one of: {', '.join(one.choices)})" if one.choices else one.summary,
        )
        for one in current
    ]
    session.output.table(("OPTION", "TYPE", "REQUIRED", "DEFAULT", "DESCRIPTION"), rows, "option")


@_verb("list")
def list_nodes(session: Session) -> None:
    """List the nodes with their levels and devices."""
    found = _ask(session, "List")
    if session.output.is_json:
        session.output.data(found)
        return
    agents = {file["name"]: file["agent"] for file in found["files"]}
    rows = [
        (
            node["node"],
            level["number"],
            ",".join(level["devices"]),
            ",".join(dict.fromkeys(agents.get(name, "-") for name in level["devices"])),
            "refused" if level["problem"] else "auxiliary" if level["is_auxiliary"] else "accepted",
            format_span(level["timeout_usec"]).replace(" ", ""),
        )
        for node in found["nodes"]
        for level in node["levels"]
    ]
    session.output.table(("NODE", "LEVEL", "DEVICES", "AGENTS", "USE", "TIMEOUT"), rows, "level")
    used = {name for node in found["nodes"] for level in node["levels"] for name in level["devices"]}
    for file in found["files"]:
        if file["name"] not in used:
            nodes = " ".join(file["nodes"])
            session.output.note(f"Device '{file['name']}' (for {nodes}) is in no level of a known node.")
    for line in found["errors"]:
        session.output.note(line)


@_verb("verify")
def verify(session: Session) -> int:
    """Test every device and port, without switching anything."""
    found = _ask(session, "Verify")
    if session.output.is_json:
        session.output.data(found)
    else:
        for row in found["findings"]:
            session.output.line(str(Finding(**row | {"severity": Severity(row["severity"])})))
        _print_ports(session, found["ports"])
    if not found["ports"] and not found["findings"]:
        print_error(f"no fence device is configured; {_NO_DEVICE}", PROGRAM)
    return ExitStatus.SUCCESS if found["is_ok"] else ExitStatus.FAILURE


@_verb("status")
@_node
def status(session: Session, node: str) -> int:
    """Ask the devices of a node whether it is on."""
    found = _ask(session, "Status", node=node)
    if session.output.is_json:
        session.output.data(found)
    else:
        _print_ports(session, found["ports"])
    if found["power"] == Power.UNKNOWN:
        print_error(f"the power state of '{node}' is unknown: {found['problem']}", PROGRAM)
        return ExitStatus.OUTCOME_UNKNOWN
    return ExitStatus.SUCCESS if found["power"] == Power.ON else ExitStatus.NOT_ACTIVE


@_verb("off")
@_node
@_wait
@_no_delay
def off(session: Session, **params: object) -> int:
    """Switch a node off. Exit with 0 only if that is proved."""
    return _print_result(session, _ask(session, "Switch", action="off", **params))


@_verb("on")
@_node
def on(session: Session, node: str) -> int:
    """Switch a node on."""
    return _print_result(session, _ask(session, "Switch", action="on", node=node))


@_verb("reboot")
@_node
@_wait
@_no_delay
def reboot(session: Session, **params: object) -> int:
    """Switch a node off, prove that, and switch it on again."""
    return _print_result(session, _ask(session, "Switch", action="reboot", **params))


@_verb("confirm")
@_node
@click.option("--yes", is_flag=True, help="State that you have checked the machine.")
def confirm(session: Session, node: str, yes: bool) -> int:
    """Tell the waiting requests that a node is off."""
    if not yes:
        raise RefusedError(
            f"if '{node}' still runs, its services will run twice; check that it is off, then add --yes"
        )
    return _print_result(session, _ask(session, "Confirm", node=node))


@_verb("history")
@click.argument("node", type=Node(), required=False)
def history(session: Session, node: str | None) -> None:
    """List the last requests and their results."""
    records = _ask(session, "History", node=node or "")
    if session.output.is_json:
        session.output.data(records)
        return
    rows = [
        (
            _time(one["requested_usec"]),
            one["node"],
            one["action"],
            one["uid"],
            one["program"],
            one["outcome"],
            _time(one["proved_usec"]),
            "; ".join(filter(None, (one["text"], _power_on(one)))),
        )
        for one in records
    ]
    header = ("REQUESTED", "NODE", "ACTION", "UID", "PROGRAM", "OUTCOME", "PROVED", "RESULT")
    session.output.table(header, rows, "request")


def _print_ports(session: Session, ports: Sequence[Mapping[str, Any]]) -> None:
    rows = [
        (one["node"], one["device"], one["port"], one["power"], _time(one["realtime_usec"]), one["problem"])
        for one in ports
    ]
    if rows:
        session.output.table(("NODE", "DEVICE", "PORT", "POWER", "TIME", "PROBLEM"), rows, "")


def _print_result(session: Session, record: Mapping[str, Any]) -> int:
    if session.output.is_json:
        session.output.data(record)
    for line in record["failures"]:
        if line != record["text"]:
            session.output.note(line)
    if record["outcome"] != Outcome.CONFIRMED:
        has_failed = record["outcome"] == Outcome.FAILED
        prefix = "nothing is proved" if has_failed else "the outcome is unknown"
        print_error(f"{prefix}: {record['text']}", PROGRAM)
        return ExitStatus.FENCING_FAILED if has_failed else ExitStatus.OUTCOME_UNKNOWN
    if session.output.is_quiet and _power_on(record) and record["power_on"] != Outcome.CONFIRMED:
        reasons = record["failures"][-1:] if record["power_on"] else []
        print_error("; ".join((f"'{record['node']}' was off", _power_on(record), *reasons)), PROGRAM)
    if not session.output.is_json and not session.output.is_quiet:
        proof = f"'{record['node']}' was {record['proved']} at {_time(record['proved_usec'])}"
        session.output.line("; ".join(filter(None, (f"{proof}: {record['text']}", _power_on(record)))))
    return ExitStatus.SUCCESS


def _power_on(record: Mapping[str, Any]) -> str:
    if record["power_on"] or (record["action"] == "reboot" and record["proved"]):
        return f"switching it on: {record['power_on'] or 'not tried'}"
    return ""


def _time(usec: int) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%S%z", time.localtime(usec // USEC_PER_SEC)) if usec else ""


def _ask(session: Session, method: str, **params: object) -> Any:
    socket = Paths.from_environment().fence_socket
    seconds = session.timeout_usec / USEC_PER_SEC if session.timeout_usec else None
    if os.geteuid() == 0 or os.access(socket.parent, os.W_OK):  # or the owner of $SYNOD_ROOT

        def explain(failure: str) -> None:
            session.output.note(f"Retrying until there is a proof or a 'fencectl confirm': {failure}")

        params["shows_output"] = True
        with session.output.waiting("synod-fenced and its devices"):
            return asyncio.run(ask_with_progress(socket, method, params, seconds, explain))
    from synod.cli.common.unprivileged import password_agent

    with password_agent(is_wanted=session.may_ask_password):
        return asyncio.run(_call(method, params, seconds, is_interactive=session.may_ask_password))


async def _call(name: str, params: Mapping[str, Any], seconds: float | None, *, is_interactive: bool) -> Any:
    from synod.client.connection import BusConnection
    from synod.fenced.bus import FenceServer, Flag

    body = [params["node"]] if "node" in params else []
    if name == "Switch":
        chosen = Flag.NO_DELAY * params.get("no_delay", False) | Flag.WAIT * params.get("wait", False)
        name, body = params["action"].title(), [*body, int(chosen | Flag.ANY_OUTCOME)]
    with contextlib.closing(await BusConnection.open()) as connection:
        (result,) = await connection.call(
            FenceServer.NAME,
            name,
            "st"[: len(body)],
            body,
            path=FenceServer.ROOT,
            destination=FenceServer.NAME,
            is_interactive=is_interactive,
            timeout_sec=seconds,
        )
    return result


def dispatch(words: Sequence[str]) -> object:
    """Run the verb in a command line."""
    return fencectl.main(words, prog_name=PROGRAM, standalone_mode=False)


def main() -> NoReturn:
    """Run fencectl with the arguments of this process, and exit."""
    run_and_exit(PROGRAM, dispatch)


if __name__ == "__main__":
    main()
