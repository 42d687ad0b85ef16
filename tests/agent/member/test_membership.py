# SPDX-License-Identifier: LGPL-2.1-or-later
"""The membership files: the marker file is written last, and damage is reported in one line."""

from dataclasses import replace
from pathlib import Path

import pytest

from synod.agent.member.membership import UNSAVED_SEC, Member, Membership, MembershipFiles, is_save_due
from synod.base.errors import StorageError
from synod.base.ids import NodeName
from synod.host.paths import Paths

MEMBERSHIP = Membership(
    cluster="demo",
    cluster_id="0123456789abcdef",
    node=NodeName("node1"),
    address="10.77.0.1",
    port=8470,
    is_founder=True,
    members=(Member(name=NodeName("node1"), address="10.77.0.1", port=8470, fingerprint="ab"),),
)


def test_what_is_saved_is_loaded(tmp_path: Path) -> None:
    files = MembershipFiles(Paths(root=tmp_path))
    assert files.load() is None
    files.save(MEMBERSHIP)
    assert files.load() == MEMBERSHIP
    assert files.marker.read_text() == f"0123456789abcdef\n{MEMBERSHIP.node}\n"


def test_forgetting_leaves_nothing(tmp_path: Path) -> None:
    files = MembershipFiles(Paths(root=tmp_path))
    files.save(MEMBERSHIP)
    (files.log / "wal").write_text("x")
    files.forget()
    assert files.load() is None
    assert not files.log.exists()
    files.forget()


@pytest.mark.parametrize("text", ["", '{"members": [', "\x00"])
def test_damage_is_one_line(tmp_path: Path, text: str) -> None:
    files = MembershipFiles(Paths(root=tmp_path))
    files.save(MEMBERSHIP)
    (tmp_path / "var/lib/synod/membership.json").write_text(text)
    with pytest.raises(
        StorageError, match=r"membership\.json' is damaged .*synodctl leave --force.* join again$"
    ) as error:
        files.load()
    assert "\n" not in str(error.value)


@pytest.mark.parametrize("text", ["{}", "[]", '{"members": 3}', '{"members": [], "extra": 1}'])
def test_json_of_another_shape_is_of_an_unknown_version(tmp_path: Path, text: str) -> None:
    files = MembershipFiles(Paths(root=tmp_path))
    files.save(MEMBERSHIP)
    (tmp_path / "var/lib/synod/membership.json").write_text(text)
    with pytest.raises(StorageError, match=r"membership\.json' is of an unknown version.* that wrote it$"):
        files.load()


def test_a_missing_file_behind_the_marker_is_one_line(tmp_path: Path) -> None:
    files = MembershipFiles(Paths(root=tmp_path))
    files.save(MEMBERSHIP)
    (tmp_path / "var/lib/synod/membership.json").unlink()
    with pytest.raises(StorageError, match=r"membership\.json' is missing; "):
        files.load()


def many(count: int) -> tuple[Member, ...]:
    names = (NodeName(f"n{number:062}") for number in range(count))
    return tuple(Member(name=name, address="2001:db8::1", port=8470, fingerprint="f" * 64) for name in names)


def test_thousands_of_members_fit(tmp_path: Path) -> None:
    files, membership = MembershipFiles(Paths(root=tmp_path)), replace(MEMBERSHIP, members=many(5000))
    files.save(membership)
    assert files.load() == membership


def test_a_thousand_joins_write_each_member_a_few_times() -> None:
    members, sizes = many(1000), [1]
    for count in range(2, 1001):
        if is_save_due(members[: sizes[-1]], members[:count], (), 0):
            sizes.append(count)
    assert sizes[:9] == list(range(1, 10))
    assert sum(sizes) <= 9 * 1000


def test_only_new_children_wait_to_be_saved() -> None:
    members = many(100)
    saved = members[:-1]
    assert not is_save_due(saved, members, [members[0].name], 0)
    assert is_save_due(saved, members, [members[-1].name], 0)
    assert is_save_due(saved, members, (), UNSAVED_SEC)
    assert is_save_due(saved, members[1:], (), 0)
    assert is_save_due(saved, (replace(saved[0], address="192.0.2.1"), *saved[1:]), (), 0)
