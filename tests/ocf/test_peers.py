# SPDX-License-Identifier: LGPL-2.1-or-later
"""Simulates a clone: the runners' machines and the replicated state, with all steps in a random order.

No timeout expires, so an instance that waits for another one in vain fails the test. A machine that
could rest is often replaced by a new one.
"""

from dataclasses import replace
from functools import partial
from random import Random

import pytest

from synod.base.ocf import Report
from synod.config.ocf import Timing
from synod.model.commands import NodeState, Observation, Observe, SetAttribute, SetNode
from synod.model.ocf import ReportInstance
from synod.model.snapshot import decode_state, encode_state
from synod.ocf.machine import Lifecycle, State
from synod.ocf.peers import notify_variables
from synod.ocf.protocol import Exit, Finished, PlainEffect, Reply, Request, Run
from tests.ocf.cluster import clone_log, fence

TIMING = Timing(start_usec=1, stop_usec=1, monitor_usec=1, interval_usec=None, promoted_interval_usec=None)
MONITOR_AFTER = {"start": 0, "promote": 8, "demote": 0, "stop": 7}


def machine_of(node):
    return Lifecycle(TIMING, is_managed=True, node=node, is_promotable=True, notifies=True)


class Clone:
    def __init__(self, seed):
        self.random, self.log, self.now = Random(seed), clone_log(), 0
        self.machines, self.running, self.reports, self.views, self.codes = {}, {}, {}, {}, {}
        self.finished, self.replies, self.stuck = [], [], ""
        for node in "abc":
            self.log.add(SetAttribute(node=node, name="master-db", value="1"))
            self.start(node)
        self.run()

    def start(self, node, first=Request.START, code=7):
        self.machines[node] = machine_of(node)
        self.codes[node], self.views[node] = code, None
        self.feed(node, first)

    def feed(self, node, event):
        self.now += 1
        for effect in self.machines[node].step(event, self.now):
            match effect:
                case Run():
                    self.running[node] = effect
                case PlainEffect.KILL:
                    del self.running[node]
                case Report():
                    self.reports[node] = effect
                case Reply():
                    self.replies.append(effect.problem)
                case Exit():
                    del self.machines[node]

    def finish(self, node):
        run = self.running.pop(node)
        if node != self.stuck:
            self.codes[node] = MONITOR_AFTER.get(run.action, self.codes[node])
        if note := run.notification:
            prefix = ("pre-", "post-")[note.is_post] if run.action == "notify" else ""
            self.finished.append((prefix + note.operation, node, note))
        self.feed(node, Finished(self.codes[node] if run.action == "monitor" else 0))

    def commit(self, node):
        boot, report = self.log.state.nodes[node].boot, self.reports.pop(node)
        assert not self.log.add(ReportInstance(node=node, boot=boot, resource="db", report=report)).refusal

    def show(self, node, view):
        self.views[node] = view
        self.feed(node, view)

    def run(self, steps=1000):
        for _ in range(steps):
            choices = [partial(self.finish, node) for node in self.running]
            choices += [partial(self.commit, node) for node in self.reports]
            for node in self.machines:
                view = replace(self.log.state.resource("db").view(node), is_current=True)
                choices += [partial(self.show, node, view)] * (view != self.views[node])
            if not choices:
                assert all(machine.state is State.IDLE for machine in self.machines.values())
                return
            self.random.choice(choices)()
        assert steps < 1000

    def ask(self, node, request):
        self.finished = []
        self.feed(node, request)
        self.run()
        return [name for name, _, _ in self.finished]

    def lose(self, node):
        for table in (self.machines, self.running, self.reports):
            table.pop(node, None)
        fence(self.log, node)


@pytest.mark.parametrize("seed", range(5))
def test_the_order_and_the_lists_of_a_switchover(seed):
    clone = Clone(seed)
    clone.ask("a", Request.PROMOTE)
    assert clone.ask("a", Request.DEMOTE) == ["pre-demote"] * 3 + ["demote"] + ["post-demote"] * 3
    assert clone.ask("c", Request.PROMOTE) == ["pre-promote"] * 3 + ["promote"] + ["post-promote"] * 3
    variables = notify_variables(clone.finished[0][2], "db")
    lists = [variables[f"notify_{name}_uname"] for name in ("master", "demote", "promote", "slave", "stop")]
    assert lists == ["a", "a", "c", "b c", " "]
    assert variables["notify_active_resource"] == "db:0 db:1 db:2"


@pytest.mark.parametrize(("restarted", "listed"), [("a", "a"), ("abc", " ")])
def test_a_primary_that_has_restarted_alone_is_listed_as_recovering(restarted, listed):
    clone = Clone(0)
    clone.ask("a", Request.PROMOTE)
    for node in restarted:
        clone.ask(node, Request.STOP)
    for node in restarted:
        clone.start(node)
    clone.run()
    clone.ask("a", Request.PROMOTE)
    assert notify_variables(clone.finished[0][2], "db")["notify_master_uname"] == listed


def test_the_survivors_hear_of_a_fenced_primary_before_the_promotion():
    clone = Clone(0)
    clone.ask("c", Request.PROMOTE)
    clone.lose("c")
    clone.ask("a", Request.PROMOTE)
    heard = [name for name, node, _ in clone.finished if node == "b"]
    assert heard == ["post-demote", "post-stop", "pre-promote", "post-promote"]


def test_no_promotion_without_a_score_or_beside_an_adopted_primary():
    clone = Clone(0)
    clone.ask("c", Request.STOP)
    clone.start("c", Request.ADOPT, code=8)
    clone.run()
    assert not any(clone.ask(node, Request.PROMOTE) for node in "ac")
    assert clone.replies == [""]
    clone.log.add(SetAttribute(node="a", name="master-db", value="-INFINITY"))
    assert "promote" not in clone.ask("c", Request.DEMOTE)
    assert "the instance was not promoted: its promotion score is -INFINITY" in clone.replies


def test_a_primary_without_the_role_that_cannot_be_stopped_prevents_a_promotion():
    clone = Clone(0)
    clone.ask("c", Request.STOP)
    clone.stuck = "c"
    clone.start("c", code=8)
    clone.run()
    assert "c" not in clone.machines
    assert not clone.ask("a", Request.PROMOTE)
    clone.lose("c")
    clone.run()
    assert clone.codes["a"] == 8


@pytest.mark.parametrize("seed", range(10))
def test_the_first_election_waits_for_an_instance_that_recovers_from_a_crash(seed):
    clone = Clone(seed)
    for node in "abc":
        clone.ask(node, Request.STOP)
    clone.start("a", code=1)
    clone.commit("a")
    clone.start("b")
    while not clone.log.state.nodes["b"].attribute("ready-db"):
        clone.run(1)
    assert clone.log.state.nodes["a"].attribute("ready-db")


@pytest.mark.parametrize("has_failed", [False, True])
def test_the_first_election_waits_for_a_unit_whose_runner_has_yet_to_report(has_failed):
    clone, unit = Clone(0), "synod-ocf@db.service"
    for node in "abc":
        clone.ask(node, Request.STOP)
    clone.log.start(unit)

    def observe(active):
        seen = Observation(unit=unit, active=active)
        assert not clone.log.add(Observe(node="a", observations=(seen,), applied=clone.log.index)).refusal

    observe("activating")
    clone.start("b")
    with pytest.raises(AssertionError):  # b is not idle
        clone.run()
    assert not clone.log.state.nodes["b"].attribute("ready-db")
    if has_failed:
        observe("failed")
    else:
        clone.start("a")
    clone.run()
    assert clone.log.state.nodes["b"].attribute("ready-db")


@pytest.mark.parametrize("seed", range(20))
def test_a_stopping_instance_gets_the_pre_promote_or_is_listed_as_stopping(seed):
    clone = Clone(seed)
    clone.feed("a", Request.STOP)
    clone.run(seed)
    clone.ask("b", Request.PROMOTE)
    heard = {node: note for name, node, note in clone.finished if name == "pre-promote"}
    lists = notify_variables(heard["b"], "db")
    assert set(lists["notify_active_uname"].split()) - set(lists["notify_stop_uname"].split()) <= set(heard)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(40))
def test_concurrent_operations_and_losses_need_no_timeout(seed):
    clone = Clone(seed)
    for number in range(30):
        node = clone.random.choice("abc")
        request = clone.random.choice([Request.PROMOTE, Request.PROMOTE, Request.DEMOTE, Request.STOP, None])
        if node not in clone.machines:
            if clone.log.state.nodes[node].state is NodeState.FENCED:
                clone.log.add(SetNode(node=node, state=NodeState.ONLINE, boot=f"{node}{number}"))
            clone.start(node)
        elif request is None:
            clone.lose(node)
        elif request is Request.STOP or clone.codes[node] != 7:
            clone.feed(node, request)
        clone.run(clone.random.randrange(40))
    clone.run()
    members = clone.log.state.resource("db").members("")
    assert members.promoted == tuple(node for node in sorted(clone.machines) if clone.codes[node] == 8)
    assert all(clone.log.state.nodes[node].attribute("ready-db") for node in clone.machines)
    assert decode_state(encode_state(clone.log.state)).applications == clone.log.state.applications
