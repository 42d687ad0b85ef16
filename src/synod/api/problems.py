# SPDX-License-Identifier: LGPL-2.1-or-later
"""The list of what is wrong with a cluster. ``status``, ``is-healthy`` and the web page all show it."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final, TypedDict

from synod.api.dates import format_date
from synod.api.reasons import abridged, condensed
from synod.api.replies import AlarmInfo, MemberStatus, NonMemberStatus, Status, UnitInfo
from synod.base.errors import NotConfiguredError
from synod.base.health import Health, HealthWord

NO_QUORUM: Final = "no quorum: nothing can be changed until a majority of voters is reachable"
NO_MEMBER: Final = (
    "this node is not a member of a cluster; try: synodctl init --name CLUSTER, or: synodctl join ADDR"
)
_PAUSED: Final = "paused: no automatic starts, stops, moves or recovery; end the pause with: synodctl resume"
_NO_WATCHDOG: Final = "this node's watchdog does not run; see: systemctl status synod-watchdog.service"
_CRITICAL_ALARMS: Final = ("fencing-failed", "conflict", "stop-failed", "rogue")
_NODE_STATES: Final = {
    "unknown": "unreachable",
    "unmanaged": "unattended: its agent is stopped or cannot work; run there: synodctl status",
    "unresponsive": "unresponsive: PID 1 does not answer",
}


@dataclass(frozen=True, slots=True)
class Problem:
    """One thing that is wrong. An acknowledged alarm has the health OK."""

    health: Health
    text: str

    @property
    def line(self) -> str:
        """The text, prefixed with its severity."""
        return f"{self.health.word.capitalize() if self.health else 'Acknowledged'}: {abridged(self.text)}"


class ProblemInfo(TypedDict):
    """A Problem in JSON."""

    health: HealthWord
    text: str


class HealthSummary(TypedDict):
    """The JSON of ``is-healthy``, which the clients also add to that of ``status``."""

    health: HealthWord
    problems: list[ProblemInfo]


def list_problems(status: Status) -> list[Problem]:
    """List the problems in the agent's reply to ``status``, the worst first."""
    if status["member"] is not True:
        return [Problem(Health.CRITICAL, _trouble(status))]
    alarms = map(alarm_problem, reversed(status["alarms"]))
    found = [*_of_cluster(status), *_of_units(status), *_of_sites(status), *alarms]
    return sorted(found, key=lambda problem: -problem.health)


def require_member(status: Status) -> MemberStatus:
    """Return a member's status. Raises NotConfiguredError for that of any other agent."""
    if status["member"] is not True:
        raise NotConfiguredError(_trouble(status))
    return status


def _trouble(status: NonMemberStatus) -> str:
    if "trouble" in status:
        return status["trouble"]
    return NO_MEMBER


def worst(problems: list[Problem]) -> Health:
    """Return the health of a cluster with these problems."""
    return max((problem.health for problem in problems), default=Health.OK)


def as_data(problems: list[Problem]) -> HealthSummary:
    """Return the JSON members ``health`` and ``problems``, without the acknowledged alarms."""
    listed = [ProblemInfo(health=one.health.word, text=one.text) for one in problems if one.health]
    return {"health": worst(problems).word, "problems": listed}


def no_quorum(status: MemberStatus) -> str:
    """Describe the missing quorum, with its cause."""
    return f"no quorum: {status['log_obstacle']}" if "log_obstacle" in status else NO_QUORUM


def _of_cluster(status: MemberStatus) -> Iterator[Problem]:
    if not status["quorate"]:
        yield Problem(Health.CRITICAL, no_quorum(status))
    for text in status.get("outages", ()):
        yield Problem(Health.CRITICAL, text)
    if status["paused"]:
        yield Problem(Health.WARNING, _PAUSED)
    if status["watchdog"] == "missing":
        yield Problem(Health.WARNING, _NO_WATCHDOG)
    by_state: dict[str, list[str]] = {}
    for row in status["nodes"]:
        if row["state"] not in ("online", "left"):
            by_state.setdefault(row["state"], []).append(row["name"])
    for state, names in by_state.items():
        verb = "are" if len(names) > 1 else "is"
        yield Problem(Health.WARNING, f"{', '.join(names)} {verb} {_NODE_STATES.get(state, state)}")
    for text in status["warnings"]:
        if status["quorate"] or text != status.get("log_obstacle"):
            yield Problem(Health.WARNING, text)


def _of_units(status: MemberStatus) -> Iterator[Problem]:
    alarms = [row["text"] for row in status["alarms"] if not row["acknowledged"]]
    for row in status["units"]:
        if (health := health_of(row)) and row["reason"] not in alarms:
            unit, text = row["unit"], condensed(row["reason"])
            for alarm in alarms:  # each alarm is printed on its own line
                text = text.replace(f": {alarm}", ": see the alarm")
            yield Problem(health, text if unit in text else f"{unit}: {text}")


def _of_sites(status: MemberStatus) -> Iterator[Problem]:
    """Yield the outages that no unit of this cluster shows, as at an arbitrator."""
    for text in (text for site in status["sites"] if "outages" in site for text in site["outages"]):
        if not any(text in row["reason"] for row in status["units"]):
            yield Problem(Health.CRITICAL, condensed(text))


def health_of(unit: UnitInfo) -> Health:
    """Return the health in a row of list-units. Unknown counts as OK: the missing quorum is the problem."""
    return Health.OK if unit["health"] == "unknown" else Health[unit["health"].upper()]


def alarm_problem(alarm: AlarmInfo) -> Problem:
    """Describe an alarm of the agent's reply, with its ID and its time."""
    health = Health.CRITICAL if alarm["kind"] in _CRITICAL_ALARMS else Health.WARNING
    text = f"alarm {alarm['index']}{_time(alarm['time'])}: {alarm['text']}"
    return Problem(Health.OK if alarm["acknowledged"] else health, text)


def _time(usec: int | None) -> str:
    return "" if usec is None else f" at {format_date(usec)}"
