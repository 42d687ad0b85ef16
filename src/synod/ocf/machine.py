# SPDX-License-Identifier: LGPL-2.1-or-later
"""The life cycle of one OCF resource on one node (pure).

Invariants:

1. At most one action runs: each Run follows the Finished or the KILL of the previous one.
2. Once start has been run, Exit has ``is_stopped`` only after a stop, and a monitor that said "not running".
3. DEMOTE succeeds only after a monitor has shown that the instance is unpromoted or stopped. After a
   promotion that has failed or was interrupted, it succeeds only after a stop.
4. In a cluster, promote runs only after the log has accepted its pre notification.
"""

from dataclasses import replace
from enum import Enum, auto
from typing import Final

from synod.base.ocf import Notification, Operation, Role, View
from synod.base.transitions import Transitions
from synod.base.usec import USEC_PER_SEC, Usec, format_span
from synod.config.ocf import Timing
from synod.ocf.peers import Peers
from synod.ocf.protocol import (
    DEGRADED,
    DEGRADED_PROMOTED,
    FAILED_PROMOTED,
    GENERIC_ERROR,
    MEANINGS,
    NOT_CONFIGURED,
    NOT_RUNNING,
    PROMOTED,
    REFUSALS,
    SUCCESS,
    Effect,
    Event,
    Exit,
    Finished,
    PlainEffect,
    Reply,
    Request,
    Rest,
    Run,
    Status,
    Unhealthy,
)


class State(Enum):
    """What the runner does. The states from BEFORE to AFTER belong to the first operation of the plan."""

    NEW = auto()
    JOINING = auto()
    """Waits for the first view."""
    PROBING = auto()
    BEFORE = auto()
    """Waits until the instances have handled the pre notification."""
    OPERATING = auto()
    CONFIRMING = auto()
    """Runs the monitor that shows whether the operation had its effect."""
    AFTER = auto()
    """Waits until the instances have handled the post notification."""
    NOTIFYING = auto()
    IDLE = auto()
    MONITORING = auto()
    RELOADING = auto()
    ENDED = auto()


class Input(Enum):
    """The step that the machine has chosen."""

    PROCEED = auto()
    OPERATE = auto()
    """Begin the first operation of the plan."""
    NOTIFY = auto()
    BACK_TO_BEFORE = auto()
    BACK_TO_AFTER = auto()
    MONITOR = auto()
    RELOAD = auto()
    DONE = auto()
    END = auto()


TRANSITIONS: Final = Transitions[State, Input](
    {
        State.NEW: {Input.PROCEED: State.JOINING, Input.DONE: State.IDLE},
        State.JOINING: {Input.PROCEED: State.PROBING, Input.OPERATE: State.BEFORE},
        State.PROBING: {Input.OPERATE: State.BEFORE, Input.DONE: State.IDLE, Input.END: State.ENDED},
        State.BEFORE: {
            Input.PROCEED: State.OPERATING,
            Input.NOTIFY: State.NOTIFYING,
            Input.OPERATE: State.BEFORE,
            Input.DONE: State.IDLE,
            Input.END: State.ENDED,
        },
        State.OPERATING: {
            Input.PROCEED: State.CONFIRMING,
            Input.OPERATE: State.BEFORE,
            Input.END: State.ENDED,
        },
        State.CONFIRMING: {Input.PROCEED: State.AFTER, Input.OPERATE: State.BEFORE, Input.END: State.ENDED},
        State.AFTER: {
            Input.NOTIFY: State.NOTIFYING,
            Input.OPERATE: State.BEFORE,
            Input.DONE: State.IDLE,
            Input.END: State.ENDED,
        },
        State.NOTIFYING: {
            Input.BACK_TO_BEFORE: State.BEFORE,
            Input.BACK_TO_AFTER: State.AFTER,
            Input.OPERATE: State.BEFORE,
            Input.DONE: State.IDLE,
        },
        State.IDLE: {
            Input.MONITOR: State.MONITORING,
            Input.RELOAD: State.RELOADING,
            Input.NOTIFY: State.NOTIFYING,
            Input.OPERATE: State.BEFORE,
        },
        State.MONITORING: {Input.DONE: State.IDLE, Input.OPERATE: State.BEFORE},
        State.RELOADING: {Input.DONE: State.IDLE, Input.OPERATE: State.BEFORE},
        State.ENDED: {},
    }
)

JOIN_USEC: Final = 2 * USEC_PER_SEC
"""How long a runner waits for an agent that has accepted its connection."""
_ENDING: Final = (Operation.DEMOTE, Operation.STOP)
_RESTART: Final = (Operation.STOP, Operation.START)
_HEALTHY: Final = {Role.UNPROMOTED: (SUCCESS, DEGRADED), Role.PROMOTED: (PROMOTED, DEGRADED_PROMOTED)}
_PROMOTED_CODES: Final = (PROMOTED, FAILED_PROMOTED, DEGRADED_PROMOTED)
_AFTER_NOTIFY: Final = {
    State.BEFORE: Input.BACK_TO_BEFORE,
    State.AFTER: Input.BACK_TO_AFTER,
    State.IDLE: Input.DONE,
}


class Lifecycle:
    """A base.machine.Machine. Each RELOAD, PROMOTE and DEMOTE gets a Reply, unless Exit comes first."""

    def __init__(
        self,
        timing: Timing,
        *,
        is_managed: bool,
        node: str = "",
        is_promotable: bool = False,
        notifies: bool = False,
        clone_max: int = 0,
    ) -> None:
        """``is_managed`` says that a cluster reacts to a failed monitor; otherwise the machine stops.

        ``clone_max`` is the number of instances while there is no current View; 0 for no clone.
        """
        self.state = State.NEW
        self.deadline: Usec | None = None
        self._timing = timing
        self._is_managed = is_managed
        self._is_promotable = is_promotable
        self._notifies = notifies
        self._clone_max = clone_max or int(is_promotable or notifies)  # version 0.1.0 has saved none
        self._has_peers = is_managed and (is_promotable or notifies)
        self._peers = Peers(node)
        self._goal = Request.START
        """START, ADOPT or STOP."""
        self._plan: tuple[Operation, ...] = ()
        self._requests: tuple[Request, ...] = ()
        """Those without a Reply."""
        self._run: Run | None = None
        self._after_notify = Input.DONE
        self._wait_until = self._monitored_at = self._now = Usec(0)
        self._should_be_promoted = False
        self._last_monitor: int | None = None
        self._was_start_refused = False
        self._exit_status = SUCCESS
        self._shown = Status("")
        self._effects: list[Effect] = []

    def step(self, event: Event, now: Usec) -> tuple[Effect, ...]:
        """Handle one event and return its effects."""
        self._effects, self._now = [], now
        report = None if self.state is State.NEW else self._peers.report
        report = event.report if isinstance(event, Rest) else report
        self._handle(event)
        while self._run is None and self._advance():
            pass
        if self._has_peers and self._peers.report != report:
            self._effects.insert(0, self._peers.assign_serial(now))
        return tuple(self._effects)

    @property
    def _role(self) -> Role:
        return self._peers.report.role

    @property
    def _is_ending(self) -> bool:
        return bool(self._plan) and self._plan[0] in _ENDING

    def _go(self, cause: Input, run: Run | None = None) -> None:
        """Change the state, and kill the action of the old state if it still runs."""
        if self._run is not None:
            self._effects.append(PlainEffect.KILL)
        self.state, self._run, self.deadline = TRANSITIONS.next(self.state, cause), run, None
        if run is not None:
            self._effects.append(self._completed(run))
            self.deadline = Usec(self._now + run.timeout_usec)

    def _completed(self, run: Run) -> Run:
        meta: dict[str, str] = {}
        if self._clone_max:
            view = self._peers.view
            meta["clone_max"] = str(view.clone_max if view and view.is_current else self._clone_max)
        if self._is_promotable and run.interval_usec:
            meta["role"] = "Master" if self._should_be_promoted else "Slave"
        is_ending = self._is_ending or self._goal is Request.STOP
        return replace(run, meta=tuple(meta.items()), is_ending=is_ending)

    # Events

    def _handle(self, event: Event) -> None:
        match event:
            case View():
                self._peers.view = event
            case Finished():
                self._finish(event)
            case Rest():
                self._wake(event)
            case Request.TICK:
                if self._run is not None and self.deadline is not None and self.deadline <= self._now:
                    self._effects.append(PlainEffect.KILL)
                    self._finish(Finished(None))
            case Request.RESUME:
                self._peers.set_role(Role.UNPROMOTED)
                self._monitored_at = self._now
                self._go(Input.DONE)
            case _ if self.state is State.NEW:
                self._goal, self._wait_until = event, Usec(self._now + JOIN_USEC)
                self._go(Input.PROCEED)
            case Request.STOP:
                self._stop()
            case Request.DEMOTE:
                self._demote()
            case _:
                self._requests += (event,)

    def _wake(self, rest: Rest) -> None:
        self._peers.report, self._peers.view = rest.report, rest.view
        self._should_be_promoted = rest.report.role is Role.PROMOTED
        self._monitored_at, self._last_monitor = self._now, rest.code
        self._go(Input.DONE)
        if rest.result is not None:
            self._go(Input.MONITOR)
            self._run = self._monitor()
            self._finish(rest.result)

    def _stop(self) -> None:
        self._goal = Request.STOP
        if self.state is State.JOINING or (self.state is State.PROBING and self._is_promotable):
            return  # the probe shows whether the stop needs a demotion
        if self._is_ending:
            self._plan = tuple(dict.fromkeys((self._plan[0], Operation.STOP)))
        else:
            self._tear_down(Operation.STOP)

    def _demote(self) -> None:
        """Interrupt any other work, because the node may be about to lose its lease."""
        self._reply(Request.PROMOTE, "the promotion was canceled")
        self._requests += (Request.DEMOTE,)
        if self._is_ending:
            return
        if self._role is Role.PROMOTED:
            # The daemon may complete an interrupted promotion later, so only a stop is proof.
            is_promoting = self.state in (State.OPERATING, State.CONFIRMING)
            self._tear_down(*(_RESTART if is_promoting else ()))
            return
        self._reply(Request.DEMOTE)
        if self._plan == (Operation.PROMOTE,):
            self._begin()

    # Operations

    def _tear_down(self, *operations: Operation) -> None:
        self._reply(Request.RELOAD, "the reload was interrupted")
        self._begin(*((Operation.DEMOTE,) if self._role is Role.PROMOTED else ()), *operations)

    def _begin(self, *plan: Operation) -> None:
        """Replace the plan, and announce its first operation."""
        self._plan = plan
        if not plan:
            self._go(Input.DONE)
            return
        # pgsqlms starts a crashed primary for its recovery. That is safe only under the role's grant.
        is_role_active = self._should_be_promoted and Request.DEMOTE in self._requests
        may_recover = plan[0] is Operation.STOP or (plan[0] is Operation.DEMOTE and is_role_active)
        if plan[0] is Operation.START:
            self._peers.set_role(Role.STARTING)
        is_recovery = may_recover and self._peers.report.has_failed
        self._peers.announce(plan[0], is_recovery=is_recovery, is_restarting=Operation.START in plan[1:])
        self._should_be_promoted = False
        self._wait_until = Usec(self._now + self._timing.notify_usec)
        self._go(Input.OPERATE)

    def _advance(self) -> bool:
        """Leave a state without an action if its wait is over. Else set the deadline and return False."""
        if self.state is State.ENDED:
            return False
        if self.state is State.JOINING:
            return self._join()
        if self._role.is_active and (notification := self._peers.take_foreign()):
            self._notify(notification)
            return True
        return self._serve() if self.state is State.IDLE else self._exchange()

    def _join(self) -> bool:
        if self._has_peers and self._peers.view is None and self._now < self._wait_until:
            self.deadline = self._wait_until
            return False
        if self._goal is Request.STOP and not self._is_promotable:
            self._begin(Operation.STOP)
        else:
            self._go(Input.PROCEED, Run("monitor", self._timing.monitor_usec))
        return True

    def _serve(self) -> bool:
        interval = self._interval_usec
        self.deadline = None if interval is None else Usec(self._monitored_at + interval)
        if Request.PROMOTE in self._requests and not self._awaits_demotion():
            if not self._is_promotable:
                self._reply(Request.PROMOTE, "the resource was started without Promotable=yes")
            elif self._peers.report.has_failed:
                self._reply(Request.PROMOTE, f"the instance has failed: {self._shown.text}")
            elif self._role is Role.PROMOTED:
                self._reply(Request.PROMOTE)
            else:
                self._begin(Operation.PROMOTE)
        elif Request.RELOAD in self._requests:
            self._go(Input.RELOAD, Run("reload", self._timing.start_usec))
        elif self.deadline is not None and self.deadline <= self._now:
            self._go(Input.MONITOR, self._monitor())
        else:
            return False
        return True

    def _awaits_demotion(self) -> bool:
        """A former primary counts as promoted after its boot, until it has given up or was demoted."""
        others = self._peers.view.promoted_elsewhere if self._peers.view is not None else ()
        if others:
            self._show(Status(f"waiting for the demotion of the instance on {', '.join(others)}"))
        return bool(others)

    def _exchange(self) -> bool:
        """Wait for the commit of this instance's notification, handle it here, and wait for the others.

        Only a promotion depends on the commit. All else must also work without a quorum.
        """
        peers, view, is_before = self._peers, self._peers.committed, self.state is State.BEFORE
        must_commit = self._has_peers and is_before and self._plan[0] is Operation.PROMOTE
        may_wait, self.deadline = self._now < self._wait_until, self._wait_until
        if view is None and may_wait and (must_commit or peers.is_connected):
            return False
        awaited = () if view is None else self._awaited(view)
        if view is None and must_commit:
            self._refuse("the cluster has not confirmed it")
        elif view is not None and view.refusal and is_before and not self._is_ending:
            self._refuse(view.refusal)
        elif self._role.is_active and (own := peers.take_own()):
            self._notify(own)
        elif awaited and may_wait:
            return False
        else:
            if awaited:
                self._effects.append(Status(f"no longer waiting for {', '.join(awaited)}", is_lasting=False))
            (self._operate if is_before else self._complete)()
        return True

    def _awaited(self, view: View) -> tuple[str, ...]:
        """Before the first promotion, also wait for the other starts, which set their scores."""
        has_started = self.state is State.AFTER and self._plan[0] is Operation.START
        is_first = has_started and self._is_promotable and not view.members.promoted
        return (view.awaited if self._notifies else ()) + (view.members.starting if is_first else ())

    def _refuse(self, reason: str) -> None:
        if self._plan[0] is Operation.PROMOTE:
            self._reply(Request.PROMOTE, f"the instance was not promoted: {reason}")
            self._begin()
        else:
            self._fail(NOT_CONFIGURED, reason)
            self._end(is_stopped=True)

    def _notify(self, notification: Notification) -> None:
        if self._notifies:
            self._after_notify = _AFTER_NOTIFY[self.state]
            self._go(Input.NOTIFY, Run("notify", self._timing.notify_usec, notification=notification))
        else:
            self._peers.acknowledge()

    def _operate(self) -> None:
        operation, timing = self._plan[0], self._timing
        timeout = {
            Operation.START: timing.start_usec,
            Operation.PROMOTE: timing.promote_usec,
            Operation.DEMOTE: timing.demote_usec,
            Operation.STOP: timing.stop_usec,
        }[operation]
        if operation is Operation.PROMOTE:
            self._should_be_promoted = True
            self._peers.set_role(Role.PROMOTED)
        notification = self._peers.report.notification if self._notifies else None
        self._go(Input.PROCEED, Run(operation.value, timeout, notification=notification))

    def _complete(self) -> None:
        operation, *rest = self._plan
        if operation is Operation.START:
            self._become_ready()
        elif operation is Operation.PROMOTE:
            self._reply(Request.PROMOTE)
        elif Operation.STOP not in rest:
            self._reply(Request.DEMOTE)
        if operation is Operation.STOP and not rest:
            self._end(is_stopped=True)
        else:
            self._begin(*rest)

    def _become_ready(self) -> None:
        self._peers.set_ready()
        self._effects.append(PlainEffect.READY)

    # The results of actions

    def _finish(self, result: Finished) -> None:
        text, code, self._run = self._describe(result), result.code, None
        if self.state in (State.PROBING, State.CONFIRMING, State.MONITORING):
            self._monitored_at, self._last_monitor = self._now, code
            if self._is_promotable and code in _PROMOTED_CODES:
                self._peers.set_role(Role.PROMOTED, has_failed=self._peers.report.has_failed)
        match self.state:
            case State.PROBING:
                self._probed(code, text)
            case State.OPERATING:
                self._operated(code, text)
            case State.CONFIRMING:
                self._confirmed(code, text)
            case State.MONITORING:
                self._monitored(code, text)
            case State.RELOADING:
                self._reply(Request.RELOAD, "" if code == SUCCESS else text)
                self._go(Input.DONE)
            case _:  # as in Pacemaker, a notification cannot fail an operation
                if code != SUCCESS:
                    self._effects.append(Status(text, is_lasting=False))
                self._peers.acknowledge()
                self._go(self._after_notify)

    def _probed(self, code: int | None, text: str) -> None:
        role = Role.PROMOTED if self._role is Role.PROMOTED else Role.UNPROMOTED
        if code != NOT_RUNNING:
            self._peers.set_role(role, has_failed=code not in _HEALTHY[role])
        if self._goal is Request.STOP:
            self._tear_down(Operation.STOP)
        elif self._goal is Request.ADOPT and code not in _HEALTHY[role]:
            # Pacemaker has just found it running. The parameters may be wrong, so neither start nor stop it.
            self._fail(code, f"{text}; the resource was not adopted, see synod-from-pacemaker(7)")
            self._end(is_stopped=True)
        elif code == NOT_RUNNING:
            self._begin(Operation.START)
        elif code in REFUSALS:
            self._fail(code, text)
            self._end(is_stopped=True)
        elif self._goal is Request.ADOPT:
            self._should_be_promoted = role is Role.PROMOTED
            self._accept_if_healthy(code, text)
            self._become_ready()
            self._begin()
        else:
            # If the start failed here, another node would start a second copy.
            self._show(Status(f"{text}; stopping the resource before its start"))
            self._tear_down(*_RESTART)

    def _operated(self, code: int | None, text: str) -> None:
        operation = self._plan[0]
        if operation is Operation.START:
            self._was_start_refused = code in REFUSALS
        # Many resource agents validate before each action. A wrong parameter must not block the unit.
        is_excused = operation is Operation.STOP and self._was_start_refused and code in REFUSALS
        if code != SUCCESS and not is_excused:
            self._operation_failed(code, text)
        elif operation is Operation.STOP:  # only in a probe do resource agents expect a stopped resource
            self._go(Input.PROCEED, Run("monitor", self._timing.monitor_usec))
        else:
            self._go(Input.PROCEED, self._monitor())

    def _confirmed(self, code: int | None, text: str) -> None:
        operation = self._plan[0]
        if code == NOT_RUNNING and operation is Operation.STOP:
            self._peers.set_role(Role.STOPPED)
            if not self._shown.is_problem:
                self._show(Status("stopped"))
        elif code == NOT_RUNNING and operation is Operation.DEMOTE:  # pgsql demotes by a stop
            self._peers.set_role(Role.UNPROMOTED, has_failed=True)
            self._show(Status("the demotion has stopped the instance"))
        elif operation is Operation.STOP or not self._accept_if_healthy(code, text):
            self._operation_failed(code, text)
            return
        if self._plan == (Operation.DEMOTE,) and not self._peers.is_connected:
            self._reply(Request.DEMOTE)  # the lease is running out
        self._peers.announce_success()
        self._wait_until = Usec(self._now + self._timing.notify_usec)
        self._go(Input.PROCEED)

    def _operation_failed(self, code: int | None, text: str) -> None:
        self._peers.set_role(self._role, has_failed=True)
        match self._plan[0]:
            case Operation.START:
                self._fail(code, text)
                self._tear_down(Operation.STOP)
            case Operation.PROMOTE:
                self._show(Status(f"{text}; restarting the instance", is_problem=True))
                self._reply(Request.PROMOTE, text)
                self._tear_down(*_RESTART)
            case Operation.DEMOTE:
                self._show(Status(f"{text}; stopping the instance", is_problem=True))
                self._begin(*(self._plan[1:] or _RESTART))
            case Operation.STOP:
                self._fail(code, f"{text}; the resource may still be running")
                self._end(is_stopped=False)

    def _monitored(self, code: int | None, text: str) -> None:
        if not self._accept_if_healthy(code, text):
            self._peers.set_role(self._role, has_failed=True)
            if not self._is_managed:
                self._fail(code, text)
                self._tear_down(Operation.STOP)
                return
            self._show(Status(text, is_problem=True))
            self._effects.append(Unhealthy(text))
        self._go(Input.DONE)

    def _accept_if_healthy(self, code: int | None, text: str) -> bool:
        """Return whether a monitor shows the role that the instance should have. If so, record that."""
        role = Role.PROMOTED if self._should_be_promoted else Role.UNPROMOTED
        if code not in _HEALTHY[role]:
            return False
        self._peers.set_role(role)
        healthy = role.value if self._is_promotable else "running"
        self._show(Status(healthy if code in (SUCCESS, PROMOTED) else text))
        return True

    @property
    def _interval_usec(self) -> Usec | None:
        return (
            self._timing.promoted_interval_usec if self._should_be_promoted else self._timing.interval_usec
        )

    def _monitor(self) -> Run:
        return Run("monitor", self._timing.monitor_usec, self._interval_usec or USEC_PER_SEC)

    def _reply(self, request: Request, problem: str = "") -> None:
        if request in self._requests:
            self._requests = tuple(one for one in self._requests if one is not request)
            self._effects.append(Reply(request, problem))

    def _fail(self, code: int | None, text: str) -> None:
        status = code if code is not None and SUCCESS < code <= NOT_RUNNING else GENERIC_ERROR
        self._exit_status = self._exit_status or status
        self._show(Status(text, is_problem=True))

    def _end(self, *, is_stopped: bool) -> None:
        self._peers.end(is_left_promoted=self._last_monitor in _HEALTHY[Role.PROMOTED])
        self._effects.append(Exit(self._exit_status, is_stopped))
        self._go(Input.END)

    def _show(self, status: Status) -> None:
        if status != self._shown:
            self._shown = status
            self._effects.append(status)

    def _describe(self, result: Finished) -> str:
        assert self._run is not None
        label = "probe" if self.state is State.PROBING else self._run.action
        if self.state is State.CONFIRMING:
            label = f"monitor after {self._plan[0]}"
        if result.code is None:
            return f"{label} timed out after {format_span(self._run.timeout_usec)}"
        if result.code < 0:
            return f"{label} was killed by signal {-result.code}"
        text = f"{label} exited with {result.code} ({MEANINGS.get(result.code, 'error')})"
        return f"{text}: {result.reason}" if result.reason else text
