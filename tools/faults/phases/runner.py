# SPDX-License-Identifier: LGPL-2.1-or-later
"""Injects one fault on three real nodes, in all phases at once, and records the outcome of each phase.

checks.py decides whether an outcome is right. The order of starts and stops comes from the messages of PID 1
on the nodes' disks; all nodes share one clock.
"""

import subprocess
import time
from collections.abc import Iterable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Final

from faults.phases import cells
from faults.phases.cells import ALL, DB, HOMES, LATE, NODES, OTHER, PHASES, RETURNING, STOPPING
from faults.phases.checks import DOWN, STARTING, STOPPING_NOW, UP, Answer, Outcome, Step, stall_sec
from harness.cluster import Cluster, at_once
from harness.witness import journal
from synod.base.errors import SynodError
from synod.host import unit_messages
from synod.lab import process

Roles = dict[cells.Phase, tuple[str, ...]]
Typed = dict[cells.Phase, list[Future[Answer]]]

UNITS: Final = {phase.unit(role): (phase, role) for phase in PHASES for role in ALL}
_STATES: Final = {
    unit_messages.STARTING: STARTING,
    unit_messages.STARTED: UP,
    unit_messages.STOPPING: STOPPING_NOW,
    unit_messages.STOPPED: DOWN,
    unit_messages.INACTIVE: DOWN,
    unit_messages.ENDED: DOWN,
    unit_messages.FAILED: DOWN,
}
_TEMPLATES: Final = tuple(f"synod-{name}@*" for name in ("gate", "await", "hold", "mirror", "bound"))
_ANSWER_SEC: Final = 60.0
"""When a command is given up: longer than any answer may take."""
_CHANGE_SEC: Final = 20.0
"""How long is waited for what ought to run."""
_REST_SEC: Final = 0.5
"""How long that has to last."""
_POLL_SEC: Final = 0.1
_STALL_SEC: Final = 1.0
"""Half of what a lease may go without renewal before units stop; an election may take the other half."""
_TRIES: Final = 3


class _MissedError(SynodError):
    """The commands took too long to be under way at the same time."""


class Runner:
    """A cluster to which things happen."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._pool = ThreadPoolExecutor(4 * len(PHASES))
        self._injected_at = 0.0
        self._losses: list[tuple[cells.Phase, Step]] = []

    def install(self) -> None:
        """Let the nodes, which are a cluster, know the units."""
        self._cluster.place(cells.unit_files())

    def clear(self) -> None:
        """Stop all units, and remove their files."""
        for unit in UNITS:
            self._cluster.request(OTHER, "stop", unit=unit)
        self._running(dict.fromkeys(PHASES, ()))
        script = 'cd /etc/systemd/system && rm "$@" && systemctl daemon-reload'
        self._cluster.everywhere("sh", "-c", script, "sh", *UNITS)

    def run(self, fault: cells.Fault) -> dict[cells.Phase, Outcome]:
        """Let a fault happen, repair it, and return what came of every phase.

        When a node stands still its lease runs out, as it should: then all is done again.
        """
        for _ in range(_TRIES):
            try:
                outcomes = self._run_once(fault)
                stood = max(stall_sec(outcome.steps) for outcome in outcomes.values())
                if stood < _STALL_SEC:
                    return outcomes
                trouble = f"a node stood still for {stood:.1f} s"
            except _MissedError as error:
                trouble = str(error)
            print(f"{fault.text}: again, since {trouble}", flush=True)
        raise SynodError("this machine is too busy: its nodes stand still again and again")

    def _run_once(self, fault: cells.Fault) -> dict[cells.Phase, Outcome]:
        self._prepare(fault.leader)
        since, seen_at = time.time(), [self._invocations()]
        typed = self._issue_commands()
        self._inject(fault)
        typed[LATE] = self._type(LATE, off=fault.powers_off)
        answers = {phase: tuple(one.result() for one in typed[phase]) for phase in PHASES}
        time.sleep(max(0.0, self._injected_at + cells.LOSS_SEC - time.time()))
        meanwhile = self._running({phase: cells.expected(phase, fault).runs for phase in PHASES})
        seen_at.append(self._invocations())
        self._repair()
        after = self._running({phase: phase.after for phase in PHASES})
        seen_at.append(self._invocations())
        left, stopped, steps = self._left(), self._stopped(), self._steps(since)
        self._cluster.ok(OTHER, "systemctl", "start", STOPPING.unit(DB))
        revived = self._running(dict.fromkeys(PHASES, ALL))
        return {
            phase: Outcome(
                answers=answers[phase],
                meanwhile=meanwhile[phase],
                after=after[phase],
                restarted=tuple(role for role in ALL if _has_changed(phase.unit(role), seen_at)),
                stopped=tuple(role for role in ALL if phase.unit(role) in stopped),
                revived=revived[phase],
                left=tuple(text for text in left if f"{phase.name}-" in text),
                injected_at=self._injected_at,
                steps=tuple(steps[phase]),
            )
            for phase in PHASES
        }

    def journal_text(self, node: str) -> str:
        """Return all that a node's journal has since the commands of the last fault were typed."""
        since = int((self._injected_at - cells.START_SEC) * 1e6)
        return self._cluster.read_journal(node, journal.text_command, since)

    # Before

    def _prepare(self, leader: str) -> None:
        """Bring every phase to where it begins, under a leader."""
        self._cluster.settle()
        for unit in (phase.unit(role) for phase in PHASES if not phase.is_up for role in ALL):
            self._cluster.request(OTHER, "stop", unit=unit)
        self._cluster.ok(
            OTHER,
            "systemctl",
            "start",
            *(phase.unit(role) for phase in PHASES if phase.is_up for role in (cells.WEB, cells.BOUND)),
        )
        self._cluster.elect(*([leader] if leader else NODES))
        wanted = {phase: ALL if phase.is_up else () for phase in PHASES}
        if self._running(wanted) != wanted:
            raise SynodError("the units are not where the phases begin")

    def _issue_commands(self) -> Typed:
        """Type all commands but the late ones; return when each phase has come to its moment."""
        typed = {RETURNING: self._type(RETURNING)}
        self._cluster.wait(lambda: self._is_at_its_moment(RETURNING), "the provider starts again", 60)
        others = [phase for phase in PHASES if phase not in (RETURNING, LATE)]
        typed |= {phase: self._type(phase) for phase in others}
        timed = [phase for phase in (*others, RETURNING) if phase.moment[0]]
        if not process.wait_until(
            lambda: all(map(self._is_at_its_moment, timed)), timeout=cells.START_SEC, poll=_POLL_SEC
        ):
            raise _MissedError("not all phases came to their moments at once")
        return typed

    def _is_at_its_moment(self, phase: cells.Phase) -> bool:
        role, state = phase.moment
        return self._show(HOMES[role], [phase.unit(role)])[phase.unit(role)][0] == state

    def _type(self, phase: cells.Phase, *, off: str = "") -> list[Future[Answer]]:
        return [
            self._pool.submit(
                self._answer, command.node, command.verb, [phase.unit(role) for role in command.roles]
            )
            for command in phase.commands
            if command.node != off
        ]

    def _answer(self, node: str, verb: str, units: Iterable[str]) -> Answer:
        begun, status = time.time(), None
        with self._cluster.lab.popen(
            node, ["systemctl", verb, *units], stderr=subprocess.DEVNULL
        ) as command:
            try:
                status = command.wait(timeout=_ANSWER_SEC)
            except subprocess.TimeoutExpired:
                command.kill()
        return Answer(
            node=node, status=status, took_sec=round(time.time() - max(begun, self._injected_at), 3)
        )

    # The fault

    def _inject(self, fault: cells.Fault) -> None:
        self._losses.clear()
        self._injected_at = time.time()
        at_once(self._cluster.kill_agent, fault.kills)
        if fault.powers_off:
            self._cluster.lab.kill(fault.powers_off)
            now = time.time()
            self._losses += [
                (phase, Step(when=now, role=role, state=DOWN))
                for phase, role in UNITS.values()
                if HOMES[role] == fault.powers_off
            ]
        for source, target in fault.cuts:
            self._cluster.lab.cut(source, target, one_way=True)

    def _repair(self) -> None:
        self._cluster.lab.heal()
        self._cluster.power_on()
        self._cluster.settle()

    # What is seen

    def _running(self, wanted: Mapping[cells.Phase, tuple[str, ...]]) -> Roles:
        """Return what runs, once that is what is wanted and lasts, or never will be."""
        deadline, since = time.monotonic() + _CHANGE_SEC, None
        while True:
            states = {unit: state for unit, (state, _) in self._invocations().items()}
            found = {
                phase: tuple(role for role in ALL if states.get(phase.unit(role)) == "active")
                for phase in PHASES
            }
            now, is_good = time.monotonic(), all(set(found[phase]) == set(wanted[phase]) for phase in PHASES)
            since = (since or now) if is_good else None
            if (since is not None and now - since > _REST_SEC) or now > deadline:
                return found
            time.sleep(_POLL_SEC)

    def _invocations(self) -> dict[str, tuple[str, str]]:
        """Return state and invocation of every unit whose node is on."""
        found: dict[str, tuple[str, str]] = {}
        for node in dict.fromkeys(HOMES.values()):
            if self._cluster.lab.is_on(node):
                found |= self._show(node, [unit for unit, (_, role) in UNITS.items() if HOMES[role] == node])
        return found

    def _show(self, node: str, units: list[str]) -> dict[str, tuple[str, str]]:
        shown = self._cluster.ok(node, "systemctl", "show", "--property=Id,ActiveState,InvocationID", *units)
        rows = [dict(line.split("=", 1) for line in text.splitlines()) for text in shown.split("\n\n")]
        return {row["Id"]: (row["ActiveState"], row.get("InvocationID", "")) for row in rows}

    def _left(self) -> list[str]:
        """List jobs and waiters that do not end by themselves."""
        found: list[str] = []

        def is_clean() -> bool:
            found[:] = [f"{node}: {line}" for node in NODES for line in self._leftovers(node)]
            return not found

        process.wait_until(is_clean, timeout=_CHANGE_SEC, poll=_POLL_SEC)
        return found

    def _leftovers(self, node: str) -> list[str]:
        jobs = self._cluster.ok(node, "systemctl", "list-jobs", "--no-legend").splitlines()
        ours = self._cluster.ok(
            node, "systemctl", "list-units", "--all", "--plain", "--no-legend", *_TEMPLATES
        )
        rows = [line.split() for line in ours.splitlines()]
        waiters = [f"{row[0]} is {row[2]}" for row in rows if row[2].endswith("ing")]
        holds = [row[0] for row in rows if row[0].startswith("synod-hold@") and row[2] == "active"]
        held = [name.partition("@")[2].removesuffix(".service") for name in holds]
        shown = self._show(node, held) if held else {}
        return [*jobs, *waiters, *(f"the hold of {unit}" for unit in held if shown[unit][0] != "active")]

    def _stopped(self) -> list[str]:
        return [
            row["unit"] for row in self._cluster.request(OTHER, "list-units") if row["desired"] == "stopped"
        ]

    def _steps(self, since: float) -> dict[cells.Phase, list[Step]]:
        """Return what PID 1 did to the units where they belong, and what a power loss did."""
        found: dict[cells.Phase, list[Step]] = {phase: [] for phase in PHASES}
        for phase, step in self._losses:
            found[phase].append(step)
        matches = ("_PID=1", *(f"UNIT={unit}" for unit in UNITS), *(f"MESSAGE_ID={one}" for one in _STATES))
        for node in dict.fromkeys(HOMES.values()):
            text = self._cluster.read_journal(node, journal.reader, int(since * 1e6), *matches)
            for entry in journal.entries(text):
                (phase, role), when = UNITS[entry["UNIT"]], unit_messages.stamp(entry) / 1e6
                if HOMES[role] == node and when >= since and not unit_messages.is_skipped(entry):
                    found[phase].append(Step(when=when, role=role, state=_STATES[entry["MESSAGE_ID"]]))
        return found


def _has_changed(unit: str, seen_at: list[dict[str, tuple[str, str]]]) -> bool:
    """Whether a unit ran at each look, and not all the time."""
    seen = [life.get(unit, ("", "")) for life in seen_at]
    return all(state == "active" for state, _ in seen) and len(set(seen)) > 1
