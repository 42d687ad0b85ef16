# SPDX-License-Identifier: LGPL-2.1-or-later
"""The protocol of the group daemons: seeds, mutations that the checker must catch, and who is excluded."""

import inspect
import textwrap
from itertools import combinations

import pytest

from simtest.core.violation import ViolationError
from synod.groups.core.machine import WINDOW_ITEMS, Congested, Machine, Phase
from synod.groups.core.order import Order
from synod.model import groups
from tests.groups.histories import History, check_histories
from tests.groups.world import MSEC, SEC, World, run_seed

LONG = 1000 * SEC


@pytest.mark.slow
@pytest.mark.sweep(keep=1)
@pytest.mark.parametrize("first", range(0, 400, 20))
def test_seeds(first: int) -> None:
    answered = 0
    for seed in range(first, first + 20):
        print("seed", seed)
        calls = [call for history in run_seed(seed).histories for call in history.calls.values()]
        answered += sum(call.ended is not None for call in calls)
    assert answered > 1000


MUTATIONS = {
    "delivery before stability": (Machine, "step", "self._order.stable", "self._order.received"),
    "delivery without a quorum": (Machine, "step", " and self._is_quorate", ""),
    "stable by one acknowledgement": (Order, "acknowledge", "min(", "max("),
    "the highest report ends the view": (groups, "_next_view", "min(", "max("),
    "no delivery at the end of a view": (Machine, "_enter", "view.previous_end", "0"),
    "items are not repeated in the next view": (Machine, "_enter", "in self._order.pending", "in ()"),
    "items are not repeated on a new stream": (Order, "_status", "in self.pending", "in ()"),
    "batches are not repeated on a new stream": (Order, "_status", "in self._batches", "in ()"),
    "duplicates are ordered": (Order, "receive", " and message.number == self._sequenced[peer] + 1", ""),
    "batches of other views count": (Machine, "_receive", "message.view == self.view.number and ", ""),
    "a report omits the last batch": (Machine, "proposal", "received=last", "received=last - 1"),
    "nobody ends a view change": (Machine, "proposal", "if is_due", "if False"),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", MUTATIONS)
def test_the_checker_catches_a_mutation(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    owner, function, old, new = MUTATIONS[name]
    source = textwrap.dedent(inspect.getsource(getattr(owner, function)))
    assert source.count(old) == 1
    scope = dict(getattr(owner, function).__globals__)
    exec(source.replace(old, new), scope)
    monkeypatch.setattr(owner, function, scope[function])
    for seed in range(100):
        try:
            run_seed(seed)
        except ViolationError:
            return
        except (IndexError, KeyError):
            continue  # the mutated core has crashed, which says nothing about the checker
    pytest.fail("no seed violates an invariant")


def test_the_checker_refuses_an_order_against_real_time() -> None:
    a, b = History("a", "g"), History("b", "g")
    a.change("a", "joined", "a")
    texts = a.send(1), b.send(9), a.send(2)
    for history, now in ((a, 3), (b, 10)):
        history.change("b", "joined", "ab")
        for text in texts:
            history.message(text, now)
    with pytest.raises(ViolationError, match="linearizability"):
        check_histories([a, b], [a, b])


def formed(nodes: str = "abc") -> World:
    world = World()
    for node in nodes:
        world.start(node).join()
        world.run(SEC)
    assert world.nodes() == nodes
    return world


@pytest.mark.parametrize("node", "abc")
@pytest.mark.parametrize("fault", ["hangs", "is cut off"])
def test_only_the_broken_daemon_is_excluded(node: str, fault: str) -> None:
    world, others = formed(), "abc".replace(node, "")
    if fault == "hangs":
        world[node].stalled_until = LONG
    else:
        for other in others:
            world.cut(node, other, LONG)
    world.run(3400 * MSEC)
    assert (world.nodes(), world.view.is_changing) == (others, False)
    assert [one.events[-1][1] for one in world[others[0]].members.values()] == ["node-lost"]


def test_of_two_daemons_that_cannot_talk_the_newer_is_excluded() -> None:
    world = formed()
    world.cut("a", "b", LONG)
    world.run(4 * SEC)
    assert world.nodes() == "ac"


def test_one_of_two_daemons_excludes_the_other_after_the_report_timeout() -> None:
    world = formed("ab")
    world["a"].stalled_until = LONG
    world.run(7 * SEC)
    assert world.nodes() == "ab"
    world.run(2 * SEC)
    assert world.nodes() == "b"


def test_an_unreachable_candidate_neither_stalls_nor_excludes_anybody() -> None:
    world = formed("a")
    world.cut("a", "b", LONG)
    world.start("b").join()
    ((client, history),) = world["a"].members.items()
    for _ in range(30):
        world["a"].send(client)
        world.run(200 * MSEC)
        assert history.value == list(history.calls)[-1]
    assert world["b"].machine.phase is Phase.REMOVED


def test_a_candidate_replaces_a_view_whose_daemons_are_dead() -> None:
    world = formed("ab")
    world.daemons.clear()
    world.start("c").join()
    world.run(9 * SEC)
    assert world.nodes() == "c"


@pytest.mark.parametrize(("seconds", "nodes"), [(8, "abc"), (12, "ac")])
def test_a_daemon_may_lack_its_agent_for_a_while(seconds: int, nodes: str) -> None:
    world = formed()
    world.lose_quorum("b", seconds * SEC)
    world["b"].send(world["b"].senders[0])
    world.run(15 * SEC)
    assert world.nodes() == nodes
    world.check()


def test_an_outage_of_the_whole_network_ends_no_membership() -> None:
    world = formed()
    for pair in combinations("abc", 2):
        world.cut(*pair, 30 * SEC)
    world.run(SEC)
    for node in "abc":
        world.lose_quorum(node, 29 * SEC)
    world.run(40 * SEC)
    assert world.nodes() == "abc"


def test_joins_messages_and_leaves_need_no_log_entry() -> None:
    world = formed()
    entries, daemon = world.entries, world["b"]
    for number in range(50):
        daemon.join(f"group{number}")
        daemon.send(daemon.senders[-1])
        daemon.leave(daemon.senders[-1])
    world.run(SEC)
    world.check()
    assert world.entries == entries


def test_senders_wait_for_the_window_and_for_readers_of_their_own_group() -> None:
    world = formed()
    machine = world["b"].machine
    for _ in range(WINDOW_ITEMS):
        assert machine.may_send("g")
        world["b"].send(world["b"].senders[0])
    assert not machine.may_send("h")
    world["c"].feed(Congested(("g",)))
    world.run(SEC)
    assert (machine.may_send("g"), machine.may_send("h")) == (False, True)
