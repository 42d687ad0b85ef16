# SPDX-License-Identifier: LGPL-2.1-or-later
"""Verbs for units. Each sends a request to the agent and prints the reply."""

import contextlib
import os
import time
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Final, TypeVar

import click

from synod.api import methods
from synod.api.client import AgentError, status_of
from synod.api.methods import Method
from synod.api.parameters import (
    AdoptParams,
    JobParams,
    MoveParams,
    RestartParams,
    TogetherParams,
    UnitParams,
)
from synod.api.reasons import NAMES_MAX, first_names, without_subject
from synod.api.replies import UnitBounds, UnitInfo, active_state, is_shared
from synod.base.errors import IndefiniteError, NoAgentError, TimedOutError
from synod.base.exits import ExitStatus
from synod.base.usec import Usec, format_span
from synod.cli.common.names import Node, Unit, with_suggestion
from synod.cli.common.options import Session, data_options, pass_session, request_options
from synod.cli.common.output import NOTHING, Output
from synod.cli.common.output import error as print_error

unit_argument = click.argument("unit", type=Unit())
units_argument = click.argument("units", metavar="UNIT...", type=Unit(), nargs=-1, required=True)

BOUND_COLUMNS = ("UNIT", "MAX-TAKEOVER", "MAX-TAKEOVER-FROM-LEADER", "MAX-PAUSE", "MAX-OUTAGE", "REASON")
TICKET_COLUMNS = ("TICKET", "STOP-AFTER", "KILL-AFTER", "RESET-AFTER", "TAKEOVER-AFTER")
UNIT_COLUMNS = ("UNIT", "DESIRED", "PLACED", "STATE", "REASON")
UNKNOWN = "unknown"
STATUS_UNKNOWN: Final = 4
"""The exit status of is-active for a unit or a state that is unknown. Source: systemctl(1), EXIT STATUS."""
LOCAL_ONLY = "state on this node only; the cluster's state is unknown"
_LOCAL_PROPERTIES: Final = ("unit", "desired", "instances", "placed_on", "reason", "failed")
_MAY_HAVE_A_CAUSE: Final = (ExitStatus.FAILURE, ExitStatus.UNSATISFIABLE)

Rows = list[UnitInfo]
_JobT = TypeVar("_JobT", bound=UnitParams)


@click.command("list-units")
@click.option("--failed", is_flag=True, help="List only the units that have failed on some node.")
@request_options
@data_options
@pass_session
def list_units(session: Session, failed: bool) -> None:
    """List the units that the cluster manages, where they are placed and why."""
    session.open_pager()

    def selected(rows: Rows) -> Rows:
        return [row for row in rows if not failed or row["failed"]]

    with local_fallback(session.output, lambda output, rows: print_units(output, selected(rows))):
        data = selected(session.query(methods.LIST_UNITS))
    if session.output.is_json:
        session.output.data(data)
    else:
        print_units(session.output, data)


@click.command()
@unit_argument
@request_options
@data_options
@pass_session
def show(session: Session, unit: str) -> None:
    """Show all properties that the cluster has for a unit."""
    session.open_pager()

    def print_local(output: Output, rows: Rows) -> None:
        for row in rows:
            if row["unit"] == unit:
                output.properties({key: row[key] for key in _LOCAL_PROPERTIES})

    with local_fallback(session.output, print_local):
        data = session.query(methods.SHOW, UnitParams(unit=unit))
    if session.output.is_json:
        session.output.data(data)
    else:
        from synod.config.keys import assignments  # the other verbs start faster without it

        session.output.properties({key: value for key, value in data.items() if key != "spec"})
        session.output.properties(assignments(data["spec"] or {}))


@click.command("is-active")
@units_argument
@request_options
@pass_session
def is_active(session: Session, units: tuple[str, ...]) -> int:
    """Print the state of units in the cluster; exit with 0 if one is active on some node."""
    rows = [_details_if_known(session, unit) for unit in units]
    states = [active_state(row) if row is not None else "inactive" for row in rows]
    for state in () if session.output.is_quiet else states:
        session.output.line(state, like=state)
    if any(state in ("active", "reloading") for state in states):
        return ExitStatus.SUCCESS
    return STATUS_UNKNOWN if UNKNOWN in states or not any(rows) else ExitStatus.NOT_ACTIVE


def _details_if_known(session: Session, unit: str) -> UnitInfo | None:
    try:
        return session.query(methods.SHOW, UnitParams(unit=unit))
    except AgentError as error:
        if error.status != ExitStatus.NO_SUCH_UNIT:
            raise
        session.output.note(with_suggestion(error))
        return None


@click.command()
@units_argument
@click.option("--wait", is_flag=True, help="Wait until each unit is active, or cannot be started.")
@request_options
@pass_session
def start(session: Session, units: tuple[str, ...], wait: bool) -> int:
    """Start units, and the units that they require, on the nodes that the cluster chooses."""
    if len(set(units)) > 1 and not wait:
        try:
            session.change(methods.START_TOGETHER, TogetherParams(units=list(dict.fromkeys(units))))
        except AgentError as error:
            # Nothing has changed. Separate requests tell which units are refused, and start the others.
            if error.status in (ExitStatus.OUTCOME_UNKNOWN, ExitStatus.TIMEOUT):
                raise
        else:
            return 0
    return change_each(
        session, methods.START, [JobParams(unit=unit, wait=wait) for unit in units], waits=wait
    )


@click.command()
@units_argument
@click.option("--wait", is_flag=True, help="Wait until no instance of the units is running.")
@request_options
@pass_session
def stop(session: Session, units: tuple[str, ...], wait: bool) -> int:
    """Stop every instance of units, after the units that depend on them."""
    status = change_each(
        session, methods.STOP, [JobParams(unit=unit, wait=wait) for unit in units], waits=wait
    )
    if wait and not status:  # or else the last line would be what the stop has waited for
        session.output.note(f"Stopped {', '.join(dict.fromkeys(units))}.")
    return status


@click.command()
@units_argument
@click.option("--wait", is_flag=True, help="Has no effect: restart always waits for the units.")
@click.option(
    "--rolling", is_flag=True, help="Restart one instance at a time, and stop at the first failure."
)
@request_options
@pass_session
def restart(session: Session, units: tuple[str, ...], wait: bool, rolling: bool) -> int:
    """Restart units on every node that runs them, or start them if they are not running."""
    del wait
    if not rolling:
        return change_each(
            session, methods.RESTART, [RestartParams(unit=unit) for unit in units], waits=True
        )
    for unit in dict.fromkeys(units):
        session.change(methods.RESTART, RestartParams(unit=unit, rolling=True), waits_for_units=True)
    return 0


@click.command()
@units_argument
@request_options
@pass_session
def reload(session: Session, units: tuple[str, ...]) -> int:
    """Make units reload their configuration on every node that runs them."""
    return change_each(session, methods.RELOAD, [UnitParams(unit=unit) for unit in units], waits=True)


def change_each(session: Session, method: Method[_JobT, None], jobs: list[_JobT], *, waits: bool) -> int:
    """Send a request for each unit in turn, also after a failure; return the status of the first failure."""
    status, failed, since_usec = 0, [], time.time_ns() // 1000
    for unit, params in {job["unit"]: job for job in jobs}.items():
        try:
            session.change(method, params, waits_for_units=waits)
        except (AgentError, IndefiniteError, NoAgentError, TimedOutError) as error:
            text = with_suggestion(error)
            print_error(text if len(jobs) == 1 or unit in text else f"{unit}: {text}")
            status = status or status_of(error)
            failed += [unit] if waits and status_of(error) in _MAY_HAVE_A_CAUSE else []
    if failed:
        from synod.cli.common.unit_log import print_new_causes  # a success is faster without it

        print_new_causes(failed[0], session.output.warning, since_usec)
    return status


@click.command()
@unit_argument
@click.argument("node", type=Node(), required=False)
@click.option("--wait", is_flag=True, help="Wait until the units are active on the node, or cannot be.")
@click.option("--force", is_flag=True, help="Declare that the local data of the units is on NODE now.")
@request_options
@pass_session
def move(session: Session, unit: str, node: str | None, wait: bool, force: bool) -> None:
    """Move a unit, and the units that are colocated with it, to another node.

    Without NODE, the cluster chooses the best other node. The units are not pinned there, and can
    still fail over.
    """
    params = MoveParams(unit=unit, node=node, wait=wait)
    if force and node is None:
        raise click.UsageError("--force needs NODE, the node that has the data now")
    if force:
        params["force"] = True
    session.change(methods.MOVE, params, waits_for_units=wait)


@click.command()
@unit_argument
@click.option(
    "--from",
    "node",
    type=Node(),
    required=True,
    metavar="NODE",
    help="The node whose annotation is adopted.",
)
@request_options
@pass_session
def adopt(session: Session, unit: str, node: str) -> None:
    """Apply one node's annotation of a unit to the whole cluster, if the nodes disagree."""
    session.change(methods.ADOPT, AdoptParams(unit=unit, node=node))


@click.command("bounds")
@request_options
@data_options
@pass_session
def list_bounds(session: Session) -> None:
    """Show each exclusive unit's takeover time and tolerance.

    MAX-TAKEOVER is the time from a power loss of the unit's node until the unit gets a start job on
    another node. MAX-TAKEOVER-FROM-LEADER applies if the lost node was also the leader. If either
    is "never", REASON explains why. The unit keeps running through a pause of machines of up to
    MAX-PAUSE, and through an outage of the whole network of up to MAX-OUTAGE.
    """
    session.open_pager()
    data = session.query(methods.BOUNDS)
    if session.output.is_json:
        session.output.data(data)
        return
    rows = [
        (
            row["unit"],
            span(row["lease_usec"]),
            span(row["lease_of_leader_usec"]),
            span(row["pause_usec"]),
            "any" if row["outage_usec"] is None else span(row["outage_usec"]),
            _bound_reason(row),
        )
        for row in data
    ]
    session.output.table(BOUND_COLUMNS, rows, "unit")
    if session.output.has_legend:  # without headers, a script could not tell two tables apart
        _show_ticket_bounds(session)


def _show_ticket_bounds(session: Session) -> None:
    rows = [
        (
            row["ticket"],
            *map(span, (one["stop_usec"], one["kill_usec"], one["reset_usec"], one["takeover_usec"])),
        )
        for row in session.query(methods.LIST_TICKETS)
        if is_shared(row) and (one := row["bounds"])
    ]
    if rows:
        session.output.line("")
        session.output.table(TICKET_COLUMNS, rows, "ticket")


def _bound_reason(row: UnitBounds) -> str:
    """Name the waits that a bound includes, and why one is "never". A unit can have both."""
    waits = {
        "recovery inhibitors": row["inhibit_usec"],
        f"the hardware watchdog of {row['slowest']}": row["hardware_wait_usec"],
    }
    parts = [f"{span(usec)} for {cause}" for cause, usec in waits.items() if usec]
    included = f"includes {' and '.join(parts)}" if parts and row["lease_usec"] is not None else ""
    usec = row["device_usec"]
    device = "" if usec is None else f"with a working fence device, {span(usec)} plus the device's time"
    return "; ".join(filter(None, (device, included, row.get("data"), row["why_never"]))) or NOTHING


def span(usec: int | None) -> str:
    """Format a number of microseconds from the agent's reply; None is printed as "never"."""
    return "never" if usec is None else format_span(Usec(usec))


@contextlib.contextmanager
def local_fallback(output: Output, print_rows: Callable[[Output, Rows], None]) -> Iterator[None]:
    """If the agent does not answer in this block, print this node's own units and re-raise the error.

    ``print_rows`` gets rows in the shape of list-units, and is not called if there are none. Nothing is
    printed in JSON mode, because the JSON fields describe the cluster, and scripts rely on their types.
    """
    try:
        yield
    except (NoAgentError, TimedOutError):
        if not output.is_json and (rows := _local_rows()):
            print_rows(output, rows)
        raise


def _local_rows() -> Rows:
    from synod.host.paths import Paths

    try:
        from synod.host.systemd.local_units import active_states  # pystemd would slow down every start
    except ModuleNotFoundError:  # pip has installed no agent, so no unit is managed here
        return []

    node = os.uname().nodename.partition(".")[0]
    return [
        {
            "unit": unit,
            "desired": UNKNOWN,
            "instances": [{"node": node, "state": state, "role": ""}],
            "placed_on": [UNKNOWN],
            "conflict": False,
            "reason": LOCAL_ONLY,
            "failed": state == "failed",
            "health": "unknown",
        }
        for unit, state in active_states(Paths.from_environment()).items()
    ]


def print_units(output: Output, rows: Rows, noun: str = "unit") -> None:
    """Print the rows of list-units; without their number if ``noun`` is empty."""
    output.table(UNIT_COLUMNS, map(_unit_row, rows), noun)


def _unit_row(row: UnitInfo) -> tuple[object, ...]:
    unit, instances = row["unit"], row["instances"]
    states = {one["node"]: one["state"] or NOTHING for one in instances}
    counts = Counter(states.values())
    labeled = [(f"{count}x", state) for state, count in counts.items()] if len(states) > NAMES_MAX else None
    state = ",".join(counts if len(counts) == 1 else map(":".join, labeled or states.items()))
    reason = without_subject(unit, row["reason"])
    if row["health"] == UNKNOWN:
        return unit, UNKNOWN, UNKNOWN, state or UNKNOWN, reason
    state = "surplus" if row["conflict"] else state
    return unit, row["desired"], first_names(row["placed_on"], " "), state, reason
