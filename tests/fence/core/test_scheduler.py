# SPDX-License-Identifier: LGPL-2.1-or-later
"""The scheduler against a model of a rack, in simulated time."""

import heapq
import itertools
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from synod.base.usec import USEC_PER_SEC as SEC
from synod.fence.core import protocol
from synod.fence.core.calls import QUERIES_MAX
from synod.fence.core.protocol import Answer, Answered, Device, Level, Queried, Requested, Run, Withdrawn
from synod.fence.core.results import Action, Power
from synod.fence.core.scheduler import Scheduler
from synod.fence.core.target import KILL_USEC

OFF, ON, REBOOT = Action.OFF, Action.ON, Action.REBOOT


def device(name: str, node: str = "n", **fields) -> Device:
    made = Device(name=name, agent="fence_x", node=node, address=name, timeout_usec=10 * SEC, **fields)
    return replace(made, actions=("off",), is_auxiliary=True) if name == "kdump" else made


class World:
    """Outlets, and agents that take a second, read the state when they start and switch when they end.

    ``faults`` says how each run goes: "." works, "f" fails, "h" hangs, "l" claims a switch that it omits.
    """

    def __init__(self, faults: str = "") -> None:
        self.scheduler, self.now = Scheduler(), 0
        self.faults = itertools.chain(faults, itertools.repeat("."))
        self.queue, self.order = [], itertools.count()
        self.off, self.running, self.asked, self.started = set(), {}, [], []
        self.open, self.results = {}, {}
        self.observed = {}
        """By request: the states that each device has reported in runs that began after its arrival."""

    def at(self, second: float, event) -> None:
        heapq.heappush(self.queue, (int(second * SEC), next(self.order), event))

    def request(self, second, action, levels="a", node="n", delay=0, **fields) -> None:
        """Levels are separated by commas. Requests and queries are numbered from 1 as they arrive."""
        built = tuple(
            Level(number=number, devices=tuple(device(name, node, **fields) for name in names.split()))
            for number, names in enumerate(levels.split(","), 1)
        )
        self.at(second, Requested(number=0, node=node, action=action, levels=built, delay_usec=delay * SEC))

    def run(self) -> list[str]:
        """Run to the end, and return the results of each request."""
        for _ in range(10_000):
            deadline = self.scheduler.deadline
            if self.queue and (deadline is None or self.queue[0][0] <= deadline):
                self.now, _, event = heapq.heappop(self.queue)
                self._step(event)
            elif deadline is not None:
                self.now = max(self.now, deadline)
                self._step(protocol.Tick())
            else:
                assert (self.open, self.running) == ({}, {})
                return [", ".join(f"{r.goal} {r.outcome}" for r in found) for found in self.results.values()]
        raise AssertionError("the scheduler does not come to an end")

    def _step(self, event) -> None:
        if isinstance(event, Requested | Queried):
            event = replace(event, number=len(self.results) + 1)
            self.open[event.number], self.results[event.number] = (event, self.now), []
            self.observed[event.number] = {}
        elif isinstance(event, Answered) and event.run in self.running:
            self._end(event.answer, *self.running.pop(event.run))
        for effect in self.scheduler.step(event, self.now):
            match effect:
                case Run():
                    self._start(effect)
                case protocol.Kill():
                    assert self.running.pop(effect.run)[0].action not in ("off", "on")
                case protocol.Replied():
                    del self.open[effect.number]
                case protocol.Reported():
                    self._judge(effect)

    def _start(self, run: Run) -> None:
        used, fault = run.device, "h" if run.action == "monitor" else next(self.faults)
        others = [other for other, *_ in self.running.values()]
        assert sum(other.device.address == used.address for other in others) < used.parallel_actions
        assert not {"on", "off"} <= {one.action for one in (run, *others) if one.device.node == used.node}
        end, answer = self.now + SEC, Answer(problem="fails" if fault == "f" else "")
        if fault == "h" or end > run.deadline:
            end, answer = max(run.deadline, self.now), Answer(problem="hangs", is_timeout=True)
        elif run.action == "status" and fault != "f":
            answer = Answer(power=Power.OFF if (used.name, used.node) in self.off else Power.ON)
        self.running[run.run] = (run, fault, list(self.open))
        self.asked.append(f"{run.action} {used.name}")
        self.started.append((self.now / SEC, run.action, used.node))
        heapq.heappush(self.queue, (end, next(self.order), Answered(run=run.run, answer=answer)))

    def _end(self, answer: Answer, run: Run, fault: str, earlier: list[int]) -> None:
        outlet, is_kdump = (run.device.name, run.device.node), run.device.name == "kdump"
        if answer.problem:
            return
        if run.action != "status" and (fault != "l" or is_kdump):
            (self.off.add if run.action == "off" else self.off.discard)(outlet)
        for number in earlier if run.action == "status" or is_kdump else ():
            self.observed[number][outlet] = Power.OFF if is_kdump else answer.power

    def _judge(self, report: protocol.Reported) -> None:
        (asked, arrival), result = self.open[report.number], report.result
        if result.goal is Power.OFF:
            assert self.now <= arrival + asked.delay_usec + protocol.total_timeout(asked.levels) + KILL_USEC
        if result.goal is Power.OFF and result.is_confirmed:
            assert result.devices in [tuple(one.name for one in level.devices) for level in asked.levels]
            for name in result.devices:
                assert (name, asked.node) in self.off
                assert self.observed[report.number].get((name, asked.node)) is Power.OFF
        self.results[report.number].append(result)
        if report.is_final:
            del self.open[report.number]


SECONDS = st.integers(0, 24).map(lambda halves: halves / 2)
NODES = st.sampled_from("nnm")
LEVELS = st.sampled_from(["c", "a b", "c,a b", "a b,c", "kdump,c"])
REQUESTS = st.lists(
    st.tuples(SECONDS, st.sampled_from(Action), LEVELS, NODES, st.sampled_from([0, 0, 3])), max_size=7
)
FAULTS = st.lists(st.sampled_from("......fhl"), max_size=25).map("".join)


def world_of(requests, faults, **fields) -> World:
    world = World(faults)
    for second, action, levels, *rest in requests:
        able = levels.replace("kdump,", "") if action is ON else levels
        world.request(second, action, able, *rest, **fields)
    return world


@settings(max_examples=500)
@given(REQUESTS, FAULTS, st.integers(0, 2), st.integers(1, 2), st.lists(SECONDS, max_size=3))
def test_every_request_ends_in_time_and_every_proof_is_true(requests, faults, retries, limit, withdrawals):
    world = world_of(requests, faults, retries=retries, parallel_actions=limit)
    for number, second in enumerate(withdrawals, 1):
        world.at(second, Withdrawn(number=number, node="n"))
    world.run()


@given(REQUESTS, FAULTS, st.lists(st.tuples(SECONDS, st.sampled_from("abc")), min_size=1, max_size=5))
def test_queries_that_hang_delay_no_request(requests, faults, queries):
    plain, busy = world_of(requests, faults), world_of(requests, faults)
    for second, name in queries:
        busy.at(second + 0.25, Queried(number=0, device=device(name), action="monitor"))
    assert plain.run() == [results for results in busy.run() if results]
    assert plain.started == [run for run in busy.started if run[1] != "monitor"]


PROVED, REBOOTED, KEPT_OFF = "off confirmed", "off confirmed, on confirmed", "off confirmed, on failed"


@pytest.mark.parametrize(
    ("first", "second", "when", "results", "actions"),
    [
        (OFF, OFF, 0.5, [PROVED, PROVED], "off status"),
        (OFF, OFF, 1.5, [PROVED, PROVED], "off status status"),
        (REBOOT, REBOOT, 1.5, [REBOOTED, REBOOTED], "off status status on status"),
        (OFF, REBOOT, 1.5, [PROVED, KEPT_OFF], "off status status"),
        (REBOOT, OFF, 1.5, [KEPT_OFF, PROVED], "off status status"),
        (REBOOT, OFF, 2.5, [KEPT_OFF, PROVED], "off status on off status"),
        (OFF, ON, 0.5, [PROVED, "on failed"], "off status"),
        (ON, OFF, 0.5, ["on failed", PROVED], "on off status"),
        (REBOOT, ON, 0.5, [REBOOTED, "on confirmed"], "off status on status"),
    ],
)
def test_requests_are_merged(first, second, when, results, actions):
    world = world_of([(0, first, "a"), (when, second, "a")], "")
    assert world.run() == results
    assert world.asked == [f"{action} a" for action in actions.split()]


def test_both_supplies_are_off_before_either_is_verified_or_switched_on():
    world = world_of([(0, REBOOT, "a b")], "")
    assert world.run() == [REBOOTED]
    actions = ("status", "off", "status", "on", "status")
    assert world.asked == [f"{action} {name}" for action in actions for name in "ab"]


@pytest.mark.parametrize("fault", "fh")
def test_no_supply_is_switched_off_unless_both_answer(fault):
    world = world_of([(0, OFF, "a b")], f".{fault}")
    assert (world.run(), world.off) == (["off failed"], set())


@pytest.mark.parametrize(("fault", "outcome"), [("f", "failed"), ("l", "failed"), ("h", "unknown")])
def test_a_level_that_fails_half_way_says_what_it_has_switched(fault, outcome):
    world = world_of([(0, REBOOT, "a b")], f"...{fault}")
    assert (world.run(), world.off) == ([f"off {outcome}"], {("a", "n")})
    assert world.results[1][0].reason.startswith("'n' stays switched off at fence device 'a' (fence_x), but")


def test_a_reboot_also_switches_on_what_a_failed_level_has_switched_off():
    world = world_of([(0, REBOOT, "a b,c")], "...f.....f")
    assert (world.run(), world.off) == ([REBOOTED], set())
    assert [(result.level, len(result.failures)) for result in world.results[1]] == [(2, 1), (2, 1)]


@pytest.mark.parametrize(("fault", "result"), [(".", PROVED), ("f", "off failed")])
def test_no_open_request_switches_a_node_that_writes_a_dump(fault, result):
    world = world_of([(0, REBOOT, "kdump,a"), (0.5, REBOOT, "kdump,a")], f".{fault}")
    assert (world.run(), world.asked) == ([PROVED, result], ["off kdump"] * 2)


@pytest.mark.parametrize(("faults", "retries", "tries"), [("ff", 1, 2), ("f" * 99, 99, 5), ("h", 3, 1)])
def test_retries_end_with_their_number_or_with_the_timeout(faults, retries, tries):
    world = world_of([(0, OFF, "a")], faults, retries=retries)
    assert world.run() != [PROVED]
    assert world.asked == ["off a"] * tries


def test_a_request_without_a_delay_does_not_wait_for_a_delayed_request():
    world = world_of([(0, OFF, "a", "n", 30), (2, OFF, "a")], "")
    assert (world.run(), world.started) == ([PROVED] * 2, [(2, "off", "n"), (3, "status", "n")])


@pytest.mark.parametrize(("delay", "asked"), [(0, ["off kdump"]), (5, [])])
def test_a_withdrawn_request_begins_no_further_level(delay, asked):
    world = world_of([(0, OFF, "kdump,a", "n", delay)], "f")
    world.at(0.5, Withdrawn(number=1, node="n"))
    assert (world.run(), world.asked) == (["off failed"], asked)


def test_the_limits_of_parallel_actions_and_of_queries_are_used_fully():
    world = world_of([(0, OFF, "a", node) for node in "xyz"], "", parallel_actions=2)
    for number in range(20):
        world.at(0, Queried(number=0, device=device(f"d{number}"), action="monitor"))
    world.run()
    assert [run[1] for run in world.started if run[0] == 0] == ["off"] * 2 + ["monitor"] * QUERIES_MAX
