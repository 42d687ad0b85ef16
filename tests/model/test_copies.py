# SPDX-License-Identifier: LGPL-2.1-or-later
"""The marks of a replicated device decide which node is ready for the role, in any order of the entries."""

from dataclasses import replace

import pytest

from synod.base.ocf import Mark, Notification, Operation, Report, Role, Volume
from synod.engine.status.copies import copy_warnings
from synod.model.commands import SetAttribute, SetNode
from synod.model.ocf import MarkCopies, ReportCopy, ReportInstance
from synod.model.snapshot import decode_state, encode_state
from tests.ocf.cluster import clone_log, fence


class Pair:
    def __init__(self, sizes=(100, 100)):
        self.log = clone_log()
        for (node, row), size in zip(self.log.state.nodes.items(), (*sizes, 0, 0), strict=True):
            self.log.add(SetNode(node=node, state=row.state, boot=node, level=2))
            if size:
                self.log.add(SetAttribute(node=node, name="master-db", value="1"))
                self.instance(node, Role.UNPROMOTED)
                volumes = (Volume(device="/dev/drbd0", backing="/dev/sdb", size_bytes=size),)
                self.log.add(ReportCopy(node=node, boot=node, resource="db", volumes=volumes, trouble=""))

    def instance(self, node, role, **keys):
        report = Report(role=role, is_ready=True, **keys)
        assert not self.log.add(ReportInstance(node=node, boot=node, resource="db", report=report)).refusal

    def look(self, node, mark):
        """Return the command that a node would propose now."""
        serial = self.log.state.resource("db").resource.mark_serial
        return MarkCopies(node=node, boot=node, resource="db", mark=mark, serial=serial)

    def commit(self, command):
        refusal = self.log.add(command).refusal
        self.log.state = decode_state(encode_state(self.log.state))
        return not refusal

    def mark(self, node, mark):
        return self.commit(self.look(node, mark))

    @property
    def ready(self):
        nodes = self.log.state.nodes
        return "".join(name for name, row in nodes.items() if row.attribute("ready-db") == "yes")

    @property
    def warnings(self):
        return "\n".join(copy_warnings(self.log.state))


@pytest.mark.parametrize("was_marked", [False, True])
def test_only_the_first_side_of_a_broken_link_continues(was_marked):
    pair = Pair()
    assert not was_marked or pair.mark("b", Mark.CURRENT)
    assert (pair.ready, pair.warnings) == ("ab", "")
    assert pair.mark("a", Mark.STALE)
    assert not pair.mark("b", Mark.STALE)
    assert pair.mark("a", Mark.STALE)
    assert pair.ready == "a"
    assert "the copy of /dev/drbd0 on 'b' is stale" in pair.warnings


@pytest.mark.parametrize("is_late", [False, True])
def test_a_resync_that_ended_before_the_link_broke_again_clears_nothing(is_late):
    pair = Pair()
    pair.mark("a", Mark.STALE)
    commands = [pair.look("a", Mark.CURRENT), pair.look("a", Mark.STALE)]
    for command in reversed(commands) if is_late else commands:
        pair.commit(command)
    assert pair.ready == "a"


def test_only_the_current_node_ends_the_mark():
    pair = Pair()
    pair.mark("a", Mark.STALE)
    assert not pair.mark("b", Mark.CURRENT)
    assert pair.mark("a", Mark.CURRENT)
    assert (pair.ready, pair.warnings) == ("ab", "")


def test_a_stale_copy_is_not_promoted_even_by_a_role_without_conditions():
    pair = Pair()
    pair.mark("a", Mark.STALE)
    fence(pair.log, "a")
    members = pair.log.state.resource("db").members("b")
    promotion = Notification(node="b", serial=1, operation=Operation.PROMOTE, is_post=False, members=members)
    pair.instance("b", Role.UNPROMOTED, notification=promotion)
    assert pair.log.state.resource("db").view("b").refusal == "its copy may lack acknowledged writes"


def test_a_current_copy_is_not_ready_while_only_its_peer_can_confirm_it():
    pair = Pair()
    pair.mark("a", Mark.CURRENT)
    report = replace(pair.log.state.resource("db").resource.copies[1], boot="b")
    assert pair.commit(replace(report, is_unconfirmed=True))
    assert pair.ready == "a"
    assert "on 'b' is not promoted before DRBD has reached its peer" in pair.warnings
    assert pair.commit(report)
    assert (pair.ready, pair.warnings) == ("ab", "")


def test_an_administrator_can_accept_a_stale_copy_which_then_excludes_the_other():
    pair = Pair()
    pair.mark("a", Mark.STALE)
    fence(pair.log, "a")
    assert "b" not in pair.ready
    pair.commit(SetAttribute(node="b", name="copy-db", value="current"))
    assert pair.ready == "b"
    assert pair.mark("b", Mark.STALE)
    assert pair.log.state.nodes["a"].attribute("copy-db") == "stale"


def test_copies_that_have_lost_their_marks_wait_for_each_other():
    pair = Pair()
    pair.mark("a", Mark.STALE)
    for node in "ab":
        pair.commit(SetAttribute(node=node, name="copy-db", value=""))
    assert pair.ready == ""
    assert not pair.mark("b", Mark.STALE)
    assert pair.mark("b", Mark.CURRENT)
    assert pair.ready == "ab"


@pytest.mark.parametrize(("role", "ready"), [(Role.UNPROMOTED, ""), (Role.PROMOTED, "a")])
def test_a_split_brain_leaves_only_a_running_primary(role, ready):
    pair = Pair()
    pair.instance("a", role)
    assert pair.mark("b", Mark.SPLIT_BRAIN)
    assert pair.mark("a", Mark.STALE) == bool(ready)
    assert pair.ready == ready
    assert pair.warnings.startswith("/dev/drbd0 is in split brain, and is not promoted on ")
    assert pair.mark("a", Mark.CURRENT)
    assert (pair.ready, pair.warnings) == ("ab", "")


def test_devices_of_different_sizes_wait_for_an_administrator():
    pair = Pair(sizes=(100, 80))
    assert not pair.mark("a", Mark.CURRENT)
    assert pair.ready == ""
    assert "/dev/sdb on 'a' has 100 bytes, /dev/sdb on 'b' has 80 bytes" in pair.warnings
    pair.commit(SetAttribute(node="a", name="copy-db", value="current"))
    assert pair.ready == "a"
    for mark in Mark.CURRENT, Mark.SPLIT_BRAIN, Mark.CURRENT:  # the administrator is asked only once
        assert pair.mark("a", mark)
    assert (pair.ready, pair.warnings) == ("ab", "")


def test_a_node_without_an_instance_or_of_an_earlier_boot_marks_nothing():
    pair = Pair()
    assert not pair.mark("d", Mark.STALE)
    assert not pair.commit(replace(pair.look("a", Mark.STALE), boot="earlier"))
    assert pair.ready == "ab"
