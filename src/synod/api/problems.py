# SPDX-License-Identifier: LGPL-2.1-or-later
"""The list of what is wrong with a cluster. ``status``, ``is-healthy`` and the web page all show it."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

from synod.api.reasons import abridged, condensed
from synod.base.health import Health
from synod.base.usec import USEC_PER_SEC

NO_QUORUM: Final = "no quorum: nothing can be changed until a majority of voters is reachable"
NO_MEMBER: Final = (
    "this node is not a member of a cluster; try: synodctl init --name CLUSTER, "
    "or: synodctl join ADDR --token TOKEN"
)
_PAUSED: Final = "paused: no automatic starts, stops, moves or recovery; end the pause with: synodctl resume"
_NO_WATCHDOG: Final = "this node's watchdog does not run; see: systemctl status synod-watchdog.service"
_CRITICAL_ALARMS: Final = ("fencing-failed", "conflict", "stop-failed", "rogue")
_NODE_STATES: Final = {"unknown": "unreachable", "unmanaged": "unmanaged: its agent was stopped"}

Data = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Problem:
    """One thing that is wrong. An acknowledged alarm has the health OK."""

    health: Health
    text: str

    @property
    def line(self) -> str:
        """The text, prefixed with its severity."""
        return f"{self.health.word.capitalize() if self.health else 'Acknowledged'}: {abridged(self.text)}"


def list_problems(status: Data) -> list[Problem]:
    """List the problems in the agent's reply to ``status``, the worst first."""
    if status.get("member") is not True:
        return [Problem(Health.CRITICAL, str(status.get("trouble") or NO_MEMBER))]
    alarms = map(alarm_problem, reversed(status.get("alarms", [])))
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
    for row in status["nodes"]:
        if row.get("state") not in ("online", "left"):
            by_state.setdefault(str(row.get("state")), []).append(str(row.get("name")))
    for state, names in by_state.items():
        verb = "are" if len(names) > 1 else "is"
        yield Problem(Health.WARNING, f"{', '.join(names)} {verb} {_NODE_STATES.get(state, state)}")
    warnings = status.get("warnings")
    for text in warnings if isinstance(warnings, list) else ():
        yield Problem(Health.WARNING, str(text))


def _of_units(status: Data) -> Iterator[Problem]:
    alarms = [row.get("text") for row in status.get("alarms", []) if not row.get("acknowledged")]
    for row in status["units"]:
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
