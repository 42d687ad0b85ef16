# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent warns when a daemon-reload takes more than a third of the lease."""

from types import SimpleNamespace

import pytest

from synod.agent.local.unit_monitor import Reloads
from synod.base.usec import USEC_PER_SEC, Usec


def told(lease: int | None, *signals: tuple[float, bool]) -> list[str]:
    texts: list[str] = []
    journal = SimpleNamespace(send=lambda text, **_: texts.append(text))
    reloads = Reloads(journal, lambda: lease and Usec(lease * USEC_PER_SEC))  # type: ignore[arg-type]
    for second, is_reloading in signals:
        reloads.note(Usec(int(second * USEC_PER_SEC)), is_reloading=is_reloading)
    return texts


def test_it_says_what_to_set() -> None:
    assert told(5, (1, True), (3.1, False)) == [
        "A daemon-reload took 2.1 s. A reload of about 5s would reset this node while it runs exclusive"
        " units; set LeaseSec=7 or more in synod.conf(5)."
    ]


@pytest.mark.parametrize(("lease", "seconds"), [(5, 1.6), (6, 2), (None, 60)])
def test_no_warning_for_a_quick_reload_or_without_a_watchdog(lease: int | None, seconds: float) -> None:
    assert told(lease, (0, True), (seconds, False)) == []


def test_only_a_slower_one_is_told_again() -> None:
    spans = enumerate((3, 3, 2, 4))
    signals = [one for place, span in spans for one in ((10 * place, True), (10 * place + span, False))]
    assert [text.split()[3] for text in told(5, *signals)] == ["3.0", "4.0"]


def test_a_signal_that_was_missed_measures_nothing() -> None:
    assert told(5, (9, False), (10, True), (20, True), (21, False), (30, False)) == []


def test_beyond_the_longest_lease_it_asks_for_a_fence_device() -> None:
    advice = "; configure a fence device for this node, see synod.fence(5)."
    assert told(300, (0, True), (101, False))[0].endswith(advice)
