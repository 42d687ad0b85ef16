# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.config.verify.nfs: examples/nfs has no warning, and each setting taken out of it gives one."""

import shutil
from pathlib import Path

import pytest

from synod.base.ids import UnitName
from synod.config.load import load_unit
from synod.config.specifiers import Host
from synod.config.verify.incremental import IncrementalErrors
from synod.config.verify.linter import index_of, verify
from tests.paths import ROOT

EXAMPLE = ROOT / "examples/nfs"
UNITS = "etc/systemd/system"
SETTINGS = "etc/nfs.conf.d/cluster.conf"


@pytest.fixture
def root(tmp_path: Path) -> Path:
    shutil.copytree(EXAMPLE, tmp_path / UNITS, ignore=shutil.ignore_patterns("synod-address*"))
    (tmp_path / SETTINGS).parent.mkdir()
    shutil.move(tmp_path / UNITS / "cluster.conf", tmp_path / SETTINGS)
    (tmp_path / UNITS / "nfs-server.service").write_text("[Service]\nType=oneshot\nRemainAfterExit=yes\n")
    (tmp_path / UNITS / "nfsdcld.service").write_text("[Service]\nType=forking\nExecStart=/sbin/nfsdcld\n")
    return tmp_path


def hints(root: Path) -> list[str]:
    return [found.hint for found in verify(root)]


def comment_out(path: Path, key: str) -> None:
    path.write_text(path.read_text().replace(f"\n{key}", f"\n# {key}"))


@pytest.mark.parametrize(
    ("file", "key"),
    [
        (SETTINGS, "scope="),
        (SETTINGS, "storagedir="),
        (f"{UNITS}/nfsdcld.service.d/cluster.conf", "PartOf="),
    ],
)
def test_each_missing_setting_is_named(root: Path, file: str, key: str) -> None:
    assert hints(root) == []
    comment_out(root / file, key)
    assert any(key in hint for hint in hints(root))
    assert [found.code for found in verify(root)].count("nfs-locks") == 1


def test_the_settings_may_be_indented_and_follow_a_bad_line(root: Path) -> None:
    comment_out(root / SETTINGS, "scope=")
    (root / "etc/nfs.conf").write_bytes(b"[nfsd]\nthreads=8\n\xff\n  scope = shop\n")
    assert hints(root) == []


def test_a_mount_on_the_default_directory_moves_the_list_of_clients(root: Path) -> None:
    comment_out(root / SETTINGS, "storagedir=")
    bind = "[Mount]\nWhat=/srv/nfs/state\nWhere=/var/lib/nfs\nOptions=bind\n"
    (root / UNITS / "var-lib-nfs.mount").write_text(bind)
    assert hints(root) == []


def test_a_server_with_a_single_node_never_moves(root: Path) -> None:
    (root / SETTINGS).unlink()
    (root / UNITS / "nfs-server.service.d/node.conf").write_text("[X-Synod]\nNodes=node1\n")
    assert hints(root) == []


@pytest.mark.parametrize("file", [SETTINGS, f"{UNITS}/nfsdcld.service.d/cluster.conf"])
def test_the_agent_refuses_an_installed_server_until_the_other_file_is_back(root: Path, file: str) -> None:
    server, text = UnitName("nfs-server.service"), (root / file).read_text()
    units = {server: load_unit(index_of(root)[0], server, Host())}
    (root / file).unlink()
    errors = IncrementalErrors().updated(units, index_of(root)[0], Host())
    assert [one.code for one in errors.found.values()] == ["nfs-locks"]
    (root / file).write_text(text)
    assert errors.updated(units, index_of(root)[0], Host()).found == {}
