# SPDX-License-Identifier: LGPL-2.1-or-later
"""The list of what is wrong with a cluster, and ``synodctl is-healthy``.

``status`` prints the same list, so that a monitoring system and its administrator see the same problems.
Source of the output format: the Monitoring Plugins Development Guidelines.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

import click

from synod.base.errors import SynodError
from synod.base.health import Health
from synod.base.usec import USEC_PER_SEC
from synod.cli.common.options import Session, json_option, pass_session, request_options
from synod.cli.common.reasons import abridged, condensed
from synod.cli.verbs.unit import UNKNOWN, an_object, objects

NO_QUORUM: Final = "no quorum: nothing can be changed until a majority of voters is reachable"
NO_MEMBER: Final = (
    "this node is not a member of a cluster; try: synodctl init --name CLUSTER, "
    "or: synodctl join ADDR --token TOKEN"
)
_PAUSED: Final = "paused: no automatic starts, stops, moves or recovery; end the pause with: synodctl resume"
_NO_WATCHDOG: Final = "this node's watchdog does not run; see: systemctl status synod-watchdog.service"
_CRITICAL_ALARMS: Final = ("fencing-failed", "conflict", "stop-failed", "rogue")
_NODE_STATES: Final = {UNKNOWN: "unreachable", "unmanaged": "unmanaged: its agent was stopped"}

Data = Mapping[str, object]


@dataclass(frozen=True, slots=True)
class Problem:
    """One thing that is wrong. An acknowledged alarm has the health OK."""

    health: Health
    text: str

    @property
    def line(self) -> str:
        """The text, prefixed with its severity."""
        return f"{self.health.word.capitalize() if self.health else 'Acknowledged'}: {abridged(self.text)}"


def find_problems(status: Data) -> list[Problem]:
    """List the problems in the agent's reply to ``status``, the worst first. Raises BadReplyError."""
    if status.get("member") is not True:
        return [Problem(Health.CRITICAL, str(status.get("trouble") or NO_MEMBER))]
    alarms = map(alarm_problem, reversed(objects(status.get("alarms", []))))
    found = [*_of_cluster(status), *_of_units(status), *alarms]
    return sorted(found, key=lambda problem: -problem.health)


def worst(problems: list[Problem]) -> Health:
    """Return the health of a cluster with these problems."""
    return max((problem.health for problem in problems), default=Health.OK)


def as_data(problems: list[Problem]) -> dict[str, object]:
    """Return the JSON members ``health`` and ``problems``, without the acknowledged alarms."""
    listed = [{"health": one.health.word, "text": one.text} for one in problems if one.health]
    return {"health": worst(problems).word, "problems": listed}


def _of_cluster(status: Data) -> Iterator[Problem]:
    if status.get("quorate") is not True:
        yield Problem(Health.CRITICAL, NO_QUORUM)
    if status.get("paused") is True:
        yield Problem(Health.WARNING, _PAUSED)
    if status.get("watchdog") == "missing":
        yield Problem(Health.WARNING, _NO_WATCHDOG)
    by_state: dict[str, list[str]] = {}
    for row in objects(status.get("nodes")):
        if row.get("state") not in ("online", "left"):
            by_state.setdefault(str(row.get("state")), []).append(str(row.get("name")))
    for state, names in by_state.items():
        verb = "are" if len(names) > 1 else "is"
        yield Problem(Health.WARNING, f"{', '.join(names)} {verb} {_NODE_STATES.get(state, state)}")
    warnings = status.get("warnings")
    for text in warnings if isinstance(warnings, list) else ():
        yield Problem(Health.WARNING, str(text))


def _of_units(status: Data) -> Iterator[Problem]:
    alarms = [row.get("text") for row in objects(status.get("alarms", [])) if not row.get("acknowledged")]
    for row in objects(status.get("units")):
        if (health := health_of(row)) and row.get("reason") not in alarms:
            unit, text = str(row.get("unit")), condensed(str(row.get("reason")))
            for alarm in alarms:  # each alarm is printed on its own line
                text = text.replace(f": {alarm}", ": see the alarm")
            yield Problem(health, text if unit in text else f"{unit}: {text}")


def health_of(unit: Data) -> Health:
    """Return the health in a row of list-units. Unknown counts as OK: the missing quorum is the problem."""
    return Health.__members__.get(str(unit.get("health")).upper(), Health.OK)


def alarm_problem(alarm: Data) -> Problem:
    """Describe an alarm of the agent's reply, with its ID and its time."""
    health = Health.CRITICAL if alarm.get("kind") in _CRITICAL_ALARMS else Health.WARNING
    text = f"alarm {alarm.get('index')}{_time(alarm.get('time'))}: {alarm.get('text')}"
    return Problem(Health.OK if alarm.get("acknowledged") is True else health, text)


def _time(usec: object) -> str:
    if not isinstance(usec, int):
        return ""
    try:
        return f" at {datetime.fromtimestamp(usec // USEC_PER_SEC, UTC):%F %T} UTC"
    except (ValueError, OverflowError):  # the number comes from another node
        return ""


@click.command("is-healthy")
@json_option
@request_options
@pass_session
def is_healthy(session: Session) -> int:
    """Check the cluster as a monitoring plugin: exit with 0, 1 or 2.

    0 is OK, 1 is a warning, and 2 is critical. The first line names the worst problem.
    """
    output, is_quiet = session.output, session.output.is_quiet
    output.is_quiet = True  # a monitoring system may merge both streams, and shows only the first line
    try:
        problems = [one for one in find_problems(an_object(session.inquire("status").data)) if one.health]
    except SynodError as error:
        problems = [Problem(Health.CRITICAL, str(error))]
    health = worst(problems)
    if output.is_json:
        output.data(as_data(problems))
    elif not is_quiet:
        more = f" (and {len(problems) - 1} more)" if len(problems) > 1 else ""
        first = f"SYNOD {health.name}: {abridged(problems[0].text) if problems else 'no problems'}{more}"
        for line in (first, *(problem.line for problem in problems[1:])):
            output.line(line.replace("|", "/"))  # "|" would begin the performance data
    return health
