# SPDX-License-Identifier: LGPL-2.1-or-later
from pathlib import Path

import pytest

from synod.base.errors import ConfigError, UsageError
from synod.base.ids import UnitName
from synod.config.edits import edits
from synod.config.specifiers import Host

WEB = UnitName("web.service")
INSTALLED = {
    "usr/lib/systemd/system/web.service": "[Service]\nExecStart=/bin/a\nRestart=always\n",
    "etc/systemd/system/web.service.d/cluster.conf": "[X-Synod]\nNodes=n1\nPriority=1\n",
    "usr/lib/systemd/system/job@.service": "[Service]\nExecStart=/bin/a\n",
}


def write(root: Path, path: str, text: str) -> Path:
    file = root / path
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    return file


@pytest.fixture
def root(tmp_path: Path) -> Path:
    for path, text in INSTALLED.items():
        write(tmp_path / "root", path, text)
    return tmp_path / "root"


def test_a_drop_in_takes_the_place_of_its_name(root: Path, tmp_path: Path) -> None:
    file = write(tmp_path, "new/web.service.d/cluster.conf", "[X-Synod]\nNodes=n2\n")
    (found,) = edits(root, [file], [], Host())
    assert found.spec is not None
    assert (found.unit, found.spec.nodes, found.spec.priority) == (WEB, ("n2",), 0)
    assert (found.was_annotated, found.keys) == (True, ())


def test_a_directory_named_like_a_unit_type_is_no_drop_in_directory(root: Path, tmp_path: Path) -> None:
    (found,) = edits(root, [write(tmp_path, "timer/report.service", "[X-Synod]\n")], [], Host())
    assert found.spec is not None


def test_files_count_together(root: Path, tmp_path: Path) -> None:
    files = [
        write(tmp_path, "new/web.service", "[Service]\nExecStart=b\nRestart=always\n[X-Synod]\nNodes=n3\n"),
        write(tmp_path, "new/web.service.d/zz.conf", "[X-Synod]\nAvoidNodes=n4\n[Unit]\nAfter=x.service\n"),
    ]
    (found,) = edits(root, files, [WEB], Host())
    assert found.spec is not None
    assert (found.spec.nodes, found.spec.avoid_nodes, found.spec.priority) == (("n3", "n1"), ("n4",), 1)
    assert found.keys == ("[Service] ExecStart=", "[Unit] After=")


def test_a_template_is_for_the_instances_that_are_known(root: Path, tmp_path: Path) -> None:
    file = write(tmp_path, "new/job@.service.d/a.conf", "[X-Synod]\nInstances=2\n")
    known = [UnitName("job@one.service"), WEB]
    (found,) = edits(root, [file], known, Host())
    assert (found.unit, found.was_annotated) == ("job@one.service", False)
    assert edits(root, [file], [], Host()) == []


def test_an_annotation_that_is_taken_away(root: Path, tmp_path: Path) -> None:
    file = write(tmp_path, "new/web.service.d/cluster.conf", "")
    (found,) = edits(root, [file], [], Host())
    assert (found.spec, found.was_annotated) == (None, True)


def test_what_is_wrong_is_one_line(root: Path, tmp_path: Path) -> None:
    with pytest.raises(UsageError, match="is not a file"):
        edits(root, [tmp_path / "web.service"], [], Host())
    with pytest.raises(UsageError, match="neither a unit file nor a drop-in"):
        edits(root, [write(tmp_path, "new/web.txt", "")], [], Host())
    with pytest.raises(ConfigError, match=r"web.service:2: .*Instances=none"):
        edits(root, [write(tmp_path, "new/web.service", "[X-Synod]\nInstances=none\n")], [], Host())
