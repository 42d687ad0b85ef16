# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl cluster-log`` on a damaged or unreadable log. tests/golden/cli/ has an intact one."""

import json
import os
import shutil
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from synod.base.ids import Index, Term
from synod.log.wal import snapshots
from synod.log.wal.files import put_in_place
from tests.cli.scripted_agent import Synodctl
from tests.paths import GOLDEN

NOBODY = 65534
GOLDEN_LOG = GOLDEN / "wal/format-2.wal"
HINT = "'synodctl leave --force' on it and 'synodctl remove' on another node, then let it join again\n"


@pytest.fixture
def log(root: Path) -> Iterator[Path]:
    """This node's log, with its snapshot; nothing may change it but the test."""
    path = root / "var/lib/synod/log/wal"
    path.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(GOLDEN_LOG, path)
    shutil.copy(snapshots.snapshot_of(GOLDEN_LOG), snapshots.snapshot_of(path))
    yield path
    assert not path.with_name("wal.new").exists()


def flip(path: Path, offset: int) -> None:
    data = bytearray(path.read_bytes())
    data[offset] ^= 1
    path.write_bytes(data)


def test_a_flipped_bit_is_one_line_with_its_place_and_a_hint(log: Path, synodctl: Synodctl) -> None:
    frames = [
        fact["offset"]
        for fact in json.loads(synodctl("cluster-log", "dump", str(log), "--json=short").out)
        if "frame" in fact
    ]
    flip(log, frames[1] + 30)
    for verb in ("check", "dump"):
        ran = synodctl("cluster-log", verb, str(log))
        assert (ran.status, ran.err.count("\n")) == (1, 1)
        assert ran.err.startswith(f"synodctl: '{log}' is damaged at offset {frames[1]}: ")
        assert ran.err.endswith(HINT)


@pytest.mark.parametrize("verb", ["check", "dump"])
def test_another_file_does_not_advise_this_node_to_leave(log: Path, synodctl: Synodctl, verb: str) -> None:
    other = log.with_name("notes")
    other.write_text("hello")
    ran = synodctl("cluster-log", verb, str(other))
    assert ran.status == 1
    assert ran.err.endswith("it is not a Synod log; to inspect this node's own log, omit FILE\n")


def test_what_is_whole_before_the_damage_is_printed(log: Path, synodctl: Synodctl) -> None:
    whole = synodctl("cluster-log", "dump", str(log)).out
    flip(log, log.stat().st_size - 1)
    ran = synodctl("cluster-log", "dump", str(log))
    assert ran.status == 1
    assert ran.out
    assert whole.startswith(ran.out)


def test_an_incomplete_last_write_is_no_damage(log: Path, synodctl: Synodctl) -> None:
    with log.open("ab") as file:
        file.write(b"torn")
    ran = synodctl("cluster-log", "check", str(log))
    assert (ran.status, ran.err) == (0, "")
    assert "Incomplete: 4 bytes" in ran.out


@pytest.mark.parametrize(
    ("spoil", "reason"),
    [
        (Path.unlink, "is missing"),
        (lambda path: flip(path, -1), "it is damaged"),
        (lambda path: path.write_text("hello"), "it is not a Synod snapshot"),
    ],
)
def test_a_snapshot_that_does_not_fit_is_one_line(
    log: Path, synodctl: Synodctl, spoil: Callable[[Path], object], reason: str
) -> None:
    spoil(snapshots.snapshot_of(log))
    ran = synodctl("cluster-log", "check", str(log))
    assert (ran.status, ran.out, ran.err.count("\n")) == (1, "", 1)
    assert reason in ran.err
    assert ran.err.endswith(HINT)


def test_a_log_that_is_about_to_begin_anew_fits(log: Path, synodctl: Synodctl) -> None:
    """As after a crash between the two, or beside an agent that is at it."""
    found = snapshots.read(log)
    assert found is not None
    owner, snapshot = found
    snapshots.stage(log, owner, replace(snapshot, index=Index(6), term=Term(2)))
    put_in_place(snapshots.snapshot_of(log))
    ran = synodctl("cluster-log", "check", str(log))
    assert (ran.status, ran.err) == (0, "")
    assert "up to entry 6, " in ran.out
    assert "the log will be rewritten to begin after it\n" in ran.out


@pytest.mark.root
def test_a_user_without_privileges_is_told(log: Path, synodctl: Synodctl) -> None:
    log.chmod(0o600)
    os.seteuid(NOBODY)
    try:
        ran = synodctl("cluster-log", "check", str(log))
    finally:
        os.seteuid(0)
    assert (ran.status, ran.out) == (4, "")
    assert ran.err == f"synodctl: access to '{log}' is denied; try: sudo synodctl ...\n"
