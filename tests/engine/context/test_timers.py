# SPDX-License-Identifier: LGPL-2.1-or-later
"""The timers that all components share."""

import tracemalloc

from synod.engine.context.timers import Timers


def test_timers_fire_once_by_time_and_then_in_the_order_in_which_they_were_set():
    timers, fired = Timers(), []
    for key, at in (("c", 5), ("b", 3), ("a", 5), ("late", 6)):
        timers.set(key, at, lambda key=key: fired.append(key))
    timers.fire(5)
    timers.fire(5)
    assert (fired, timers.deadline, timers.at("a")) == (["b", "c", "a"], 6, None)


def test_a_timer_that_an_earlier_action_has_replaced_does_not_fire():
    timers, fired = Timers(), []
    timers.set("first", 1, lambda: timers.set("second", 2, lambda: fired.append("new")))
    timers.set("second", 1, lambda: fired.append("old"))
    timers.fire(9)
    assert (fired, timers.deadline) == ([], 2)
    timers.set("second", None)
    assert timers.deadline is None


def test_a_timer_that_is_put_off_for_ever_takes_no_more_memory():
    timers = Timers()
    timers.set("first", 0)
    tracemalloc.start()
    for at in range(1, 20_000):
        timers.set("later", at)
    size, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert size < 50_000


def test_at_latest_brings_a_timer_forward_and_never_puts_it_off():
    timers = Timers()
    for at, expected in ((5, 5), (7, 5), (3, 3)):
        timers.at_latest("key", at)
        assert timers.deadline == expected
