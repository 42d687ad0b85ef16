# SPDX-License-Identifier: LGPL-2.1-or-later
"""The life cycle of one OCF resource on one node (pure).

Invariants:

1. At most one action runs: each Run follows the Finished or the KILL of the previous one.
2. Once start has been run, Exit has ``is_stopped`` only after a stop, and a monitor that said "not running".
"""

from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from synod.base.transitions import Transitions
from synod.base.usec import USEC_PER_SEC, Usec, format_span
from synod.config.ocf import Timing

SUCCESS: Final = 0
GENERIC_ERROR: Final = 1
NOT_INSTALLED: Final = 5
NOT_CONFIGURED: Final = 6
NOT_RUNNING: Final = 7
DEGRADED: Final = 190
REFUSALS: Final = range(2, NOT_RUNNING)
"""The exit codes of a resource agent that cannot work with these parameters, or on this node."""
_MEANINGS: Final = {
    0: "running", 1: "error", 2: "invalid parameter", 3: "not implemented", 4: "insufficient privileges",
    5: "not installed", 6: "not configured", 7: "not running", 8: "promoted", 9: "promoted and failed",
    190: "degraded", 191: "promoted and degraded",
}  # fmt: skip


class Request(Enum):
    """The events without data. START or STOP is the first event; TICK is due at the deadline."""

    START = auto()
    STOP = auto()
    RELOAD = auto()
    TICK = auto()


@dataclass(frozen=True)
class Finished:
    """The action has ended with an exit code, or with a negated signal number. None is a timeout."""

    code: int | None
    reason: str = ""


@dataclass(frozen=True)
class Run:
    """Begin an action, and answer with Finished. A monitor with the interval 0 is a probe."""

    action: str
    timeout_usec: Usec
    interval_usec: int = 0


class PlainEffect(Enum):
    """The effects without data."""

    KILL = auto()
    """Kill the running action. No Finished follows."""
    READY = auto()


@dataclass(frozen=True)
class Status:
    """Log a line, and show it in ``systemctl status``."""

    text: str
    is_problem: bool = False


@dataclass(frozen=True)
class Unhealthy:
    """A periodic monitor has failed. Whoever manages the unit decides whether STOP follows."""

    problem: str


@dataclass(frozen=True)
class Reloaded:
    """The answer to RELOAD; ``problem`` is empty after a success."""

    problem: str


@dataclass(frozen=True)
class Exit:
    """The last effect. ``status`` is from 0 to 7."""

    status: int
    is_stopped: bool


Event = Request | Finished
Effect = Run | PlainEffect | Status | Unhealthy | Reloaded | Exit


class State(Enum):
    """The action that runs. NEW, IDLE and ENDED have none."""

    NEW = auto()
    PROBING = auto()
    STARTING = auto()
    CONFIRMING_START = auto()
    IDLE = auto()
    MONITORING = auto()
    RELOADING = auto()
    STOPPING = auto()
    CONFIRMING_STOP = auto()
    ENDED = auto()


class Input(Enum):
    """The step that the machine has chosen."""

    START = auto()
    DONE = auto()
    MONITOR = auto()
    RELOAD = auto()
    STOP = auto()
    END = auto()


TRANSITIONS: Final = Transitions[State, Input]({
    State.NEW: {Input.START: State.PROBING, Input.STOP: State.STOPPING},
    State.PROBING: {Input.START: State.STARTING, Input.STOP: State.STOPPING, Input.END: State.ENDED},
    State.STARTING: {Input.DONE: State.CONFIRMING_START, Input.STOP: State.STOPPING},
    State.CONFIRMING_START: {Input.DONE: State.IDLE, Input.STOP: State.STOPPING},
    State.IDLE: {Input.MONITOR: State.MONITORING, Input.RELOAD: State.RELOADING, Input.STOP: State.STOPPING},
    State.MONITORING: {Input.DONE: State.IDLE, Input.STOP: State.STOPPING},
    State.RELOADING: {Input.DONE: State.IDLE, Input.STOP: State.STOPPING},
    State.STOPPING: {Input.DONE: State.CONFIRMING_STOP, Input.END: State.ENDED},
    State.CONFIRMING_STOP: {Input.START: State.STARTING, Input.END: State.ENDED},
    State.ENDED: {},
})  # fmt: skip

_LABELS: Final = {
    State.PROBING: "probe",
    State.CONFIRMING_START: "monitor after start",
    State.CONFIRMING_STOP: "monitor after stop",
}


class Lifecycle:
    """A base.machine.Machine. RELOAD is valid only in the state IDLE, so requests wait for their turn."""

    def __init__(self, timing: Timing, *, is_managed: bool) -> None:
        """``is_managed`` says that a cluster reacts to a failed monitor; otherwise the machine stops."""
        self.state = State.NEW
        self.deadline: Usec | None = None
        self._interval_usec = timing.interval_usec
        self._is_managed = is_managed
        probe = Run("monitor", timing.monitor_usec)
        monitor = Run("monitor", timing.monitor_usec, timing.interval_usec or USEC_PER_SEC)
        self._actions = {
            State.PROBING: probe,
            State.STARTING: Run("start", timing.start_usec),
            State.CONFIRMING_START: monitor,
            State.MONITORING: monitor,
            State.RELOADING: Run("reload", timing.start_usec),
            State.STOPPING: Run("stop", timing.stop_usec),
            # Only in a probe do resource agents expect a resource that is not running.
            State.CONFIRMING_STOP: probe,
        }
        self._wants_start = False
        self._was_start_refused = False
        self._exit_status = SUCCESS
        self._shown = Status("")
        self._effects: list[Effect] = []

    def step(self, event: Event, now: Usec) -> tuple[Effect, ...]:
        """Handle one event and return its effects."""
        self._effects = []
        if cause := self._choose(event, now):
            self.state = TRANSITIONS.next(self.state, cause)
            span = self._interval_usec if self.state is State.IDLE else None
            if action := self._actions.get(self.state):
                self._effects.append(action)
                span = action.timeout_usec
            self.deadline = None if span is None else Usec(now + span)
        return tuple(self._effects)

    def _choose(self, event: Event, now: Usec) -> Input | None:
        match event:
            case Finished():
                return self._finish(event)
            case Request.START:
                self._wants_start = True
                return Input.START
            case Request.RELOAD:
                return Input.RELOAD
            case Request.STOP:
                return self._stop()
            case Request.TICK:
                return self._expire() if self.deadline is not None and self.deadline <= now else None

    def _stop(self) -> Input | None:
        self._wants_start = False
        if Input.STOP not in TRANSITIONS.table[self.state]:
            return None
        if self.state in self._actions:
            self._effects.append(PlainEffect.KILL)
        return Input.STOP

    def _expire(self) -> Input:
        if self.state is State.IDLE:
            return Input.MONITOR
        self._effects.append(PlainEffect.KILL)
        return self._finish(Finished(None))

    def _finish(self, result: Finished) -> Input:
        match self.state:
            case State.PROBING:
                return self._probed(result)
            case State.STARTING:
                self._wants_start, self._was_start_refused = False, result.code in REFUSALS
                return Input.DONE if result.code == SUCCESS else self._fail(result)
            case State.CONFIRMING_START | State.MONITORING:
                return self._monitored(result)
            case State.RELOADING:
                self._effects.append(Reloaded("" if result.code == SUCCESS else self._describe(result)))
                return Input.DONE
            case _:
                return self._stopped(result)

    def _probed(self, result: Finished) -> Input:
        if result.code == NOT_RUNNING:
            return Input.START
        if result.code in REFUSALS:
            self._fail(result)
            return self._end(is_stopped=True)
        self._show(Status(f"{self._describe(result)}; stopping the resource before its start"))
        return Input.STOP

    def _monitored(self, result: Finished) -> Input:
        if result.code in (SUCCESS, DEGRADED):
            self._show(Status("running" if result.code == SUCCESS else self._describe(result)))
            if self.state is State.CONFIRMING_START:
                self._effects.append(PlainEffect.READY)
        elif self.state is State.MONITORING and self._is_managed:
            self._show(Status(self._describe(result), is_problem=True))
            self._effects.append(Unhealthy(self._describe(result)))
        else:
            return self._fail(result)
        return Input.DONE

    def _stopped(self, result: Finished) -> Input:
        if self.state is State.STOPPING:
            # Many resource agents validate before both actions. A wrong parameter must not block the unit.
            if result.code == SUCCESS or (self._was_start_refused and result.code in REFUSALS):
                return Input.DONE
        elif result.code == NOT_RUNNING:
            if not self._shown.is_problem:
                self._show(Status("stopped"))
            return Input.START if self._wants_start else self._end(is_stopped=True)
        self._fail(result, "; the resource may still be running")
        return self._end(is_stopped=False)

    def _fail(self, result: Finished, consequence: str = "") -> Input:
        code = result.code or GENERIC_ERROR
        self._exit_status = self._exit_status or (code if SUCCESS < code <= NOT_RUNNING else GENERIC_ERROR)
        self._show(Status(self._describe(result) + consequence, is_problem=True))
        return Input.STOP

    def _end(self, *, is_stopped: bool) -> Input:
        self._effects.append(Exit(self._exit_status, is_stopped))
        return Input.END

    def _show(self, status: Status) -> None:
        if status != self._shown:
            self._shown = status
            self._effects.append(status)

    def _describe(self, result: Finished) -> str:
        run = self._actions[self.state]
        label = _LABELS.get(self.state, run.action)
        if result.code is None:
            return f"{label} timed out after {format_span(run.timeout_usec)}"
        if result.code < 0:
            return f"{label} was killed by signal {-result.code}"
        text = f"{label} exited with {result.code} ({_MEANINGS.get(result.code, 'error')})"
        return f"{text}: {result.reason}" if result.reason else text
