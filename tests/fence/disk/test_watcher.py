# SPDX-License-Identifier: LGPL-2.1-or-later
"""When a node may ping its watchdog, by the rules in fence/disk/method.py."""

import math

import pytest

from synod.fence.disk import watcher as module
from synod.fence.disk.method import FRESH_SEC, Reading, Settings, read_settings
from synod.fence.disk.watcher import Watcher

DISKS = ("/dev/a", "/dev/b", "/dev/c")


class Node:
    """A ``Method`` whose disks are a table, with the node's clock and its lease."""

    def __init__(self) -> None:
        self.now, self.renewed_at, self.read_sec = 100.0, -math.inf, 0.0
        self.disks = dict.fromkeys(DISKS, Reading.UNMARKED)
        settings = read_settings({"devices": ",".join(DISKS)})
        self.watcher = Watcher(self, settings, lambda: self.renewed_at)  # type: ignore[arg-type]

    def quorum(self, _: Settings) -> int:
        return 2

    def read(self, disk: str) -> Reading:
        self.now += self.read_sec
        return self.disks[disk]

    def mark(self, disk: str) -> None:
        self.disks[disk] = Reading.MARKED

    def read_later(self, *disks: str) -> bool:
        self.now += FRESH_SEC + 1
        for disk in disks:
            self.watcher.read(disk)
        return self.watcher.may_ping


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch) -> Node:
    made = Node()
    monkeypatch.setattr(module, "_now", lambda: made.now)
    assert made.read_later(*DISKS)
    assert not made.watcher.is_marked
    assert made.read_later(*DISKS)
    assert made.watcher.is_marked
    return made


def test_a_node_must_read_a_disk_of_every_majority(node: Node) -> None:
    assert node.read_later(*DISKS[:2])
    assert not node.read_later(DISKS[0])


def test_a_read_counts_from_its_beginning(node: Node) -> None:
    node.read_sec = FRESH_SEC / 2 + 0.1
    assert not node.read_later(*DISKS[:2])


def test_a_renewal_stands_in_for_the_disks_while_it_is_fresh(node: Node) -> None:
    node.renewed_at = node.now + 2
    assert node.read_later()
    assert not node.read_later()


def test_nothing_outweighs_a_disk_that_has_fenced_the_node(node: Node) -> None:
    node.disks[DISKS[0]], node.renewed_at = Reading.FENCED, math.inf
    assert not node.read_later(*DISKS)
    node.disks[DISKS[0]] = Reading.MARKED
    assert not node.read_later(*DISKS)


def test_a_lost_mark_returns_only_after_a_later_renewal(node: Node) -> None:
    node.disks, node.renewed_at = dict.fromkeys(DISKS, Reading.UNMARKED), node.now
    assert not node.read_later(*DISKS)
    assert not node.read_later(*DISKS)
    assert {*node.disks.values()} == {Reading.UNMARKED}
    node.renewed_at = node.now
    node.read_later(*DISKS)
    assert node.read_later(*DISKS)


def test_a_disk_is_named_when_it_has_not_been_read_for_a_while(node: Node) -> None:
    node.read_later(*DISKS[1:])
    assert node.watcher.unread == []
    node.read_later(*DISKS[1:])
    assert node.watcher.unread == [DISKS[0]]
