# SPDX-License-Identifier: LGPL-2.1-or-later
"""The transaction that replaces unit files, with a real process that dies at each of its steps."""

import itertools
import os
import sys
from pathlib import Path

import pytest

from synod.base.errors import RefusedError, StorageError
from synod.early.unit_names import dropin_stems
from synod.host.paths import Paths
from synod.host.unit_files import replace, roll_back, without_masked
from synod.model.files.names import name_problem

# The other thread is that of pytest-xdist, and holds no lock that the child of survives() needs.
pytestmark = pytest.mark.filterwarnings("ignore:This process .* is multi-threaded:DeprecationWarning")

OLD = {"a.service": b"old", "gone.service.d/x.conf": b"old"}
NEW = {"a.service": b"new", "b.service": b"new", "b.service.d/x.conf": b"new"}
CHANGE = {**NEW, "gone.service.d/x.conf": None}


def visible(paths: Paths) -> dict[str, bytes]:
    files = (path for path in paths.local_units.rglob("[!.]*") if path.is_file())
    return {str(path.relative_to(paths.local_units)): path.read_bytes() for path in files}


def survives(paths: Paths, steps: int) -> bool:
    """Make the change in a process that exits after this many renames and removals."""
    if not (child := os.fork()):
        counter = itertools.count()
        try:
            sys.addaudithook(
                lambda name, _: name in ("os.rename", "os.remove") and next(counter) == steps and os._exit(9)
            )
            replace(paths, CHANGE)
            os._exit(0)
        finally:
            os._exit(1)
    status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    assert status in (0, 9)
    return status == 0


def test_a_crash_at_any_step_leaves_the_old_or_the_new_files(tmp_path: Path) -> None:
    mixed = 0
    for steps in itertools.count():
        paths = Paths(root=tmp_path / str(steps))
        replace(paths, OLD)
        if survives(paths, steps):
            break
        left = visible(paths)
        mixed += left not in (OLD, NEW)
        assert "b.service" not in left or "b.service.d/x.conf" in left
        roll_back(paths)
        assert visible(paths) in (OLD, NEW)
    assert mixed
    assert visible(paths) == NEW
    assert not list(paths.local_units.rglob(".*"))


def test_a_rename_that_fails_restores_the_earlier_files(tmp_path: Path) -> None:
    paths = Paths(root=tmp_path)
    replace(paths, OLD)
    (paths.local_units / "b.service").mkdir()
    with pytest.raises(StorageError, match="Is a directory"):
        replace(paths, CHANGE)
    assert visible(paths) == OLD
    assert not paths.undo_record.exists()


@pytest.mark.parametrize(
    "name",
    [
        "../a.service",
        "/etc/a.service",
        "a.service.d/../../x.conf",
        "a.service.d/b/x.conf",
        "a.service/x.conf",
        "a.target.wants/b.service",
        "service.d/x.conf",
        "passwd",
        "",
        "a.service\n",
        "../a.container",
        "synod.service.d/x.conf",
        "synod-.service.d/x.conf",
        "synod-gate@.service",
        "a.service.d/zzzz-synod.conf",
        "link.service.d/x.conf",
    ],
)
def test_nothing_is_written_for_a_forbidden_name(tmp_path: Path, name: str) -> None:
    paths = Paths(root=tmp_path)
    replace(paths, OLD)
    (paths.local_units / "link.service.d").symlink_to(paths.state)
    before = sorted(tmp_path.rglob("*"))
    with pytest.raises(RefusedError):
        replace(paths, {"b.service": b"new", name: b"new"})
    assert sorted(tmp_path.rglob("*")) == before


def test_a_mask_stays_and_the_other_files_are_installed(tmp_path: Path) -> None:
    paths = Paths(root=tmp_path)
    replace(paths, OLD)
    (paths.local_units / "b.service").symlink_to(os.devnull)
    replace(paths, without_masked(paths, CHANGE))
    assert visible(paths) == {"a.service": b"new", "b.service.d/x.conf": b"new"}
    assert (paths.local_units / "b.service").is_symlink()


def test_of_the_packaged_units_only_those_that_administrators_configure_take_drop_ins() -> None:
    units = (Path(__file__).parents[2] / "units").iterdir()
    stems = {stem for unit in units for stem in dropin_stems(unit.name)}
    accepted = {stem for stem in stems if not name_problem(f"{stem}.d/x.conf")}
    pushes = {f"synod-push@.{kind}" for kind in ("path", "service", "timer")}
    resources = ("synod-ocf@.service", "synod-ocf-.service", "synod-ocf-promoted@.service")
    exporter = ("synod-exporter.socket", "synod-exporter.service")
    assert accepted == {"synod-address@.service", "synod-event@.service", *resources, *pushes, *exporter}


def test_a_foreign_file_is_kept_once_and_stays_private(tmp_path: Path) -> None:
    paths = Paths(root=tmp_path)
    replace(paths, OLD)
    for name in OLD:
        (paths.local_units / name).write_bytes(b"own")
        (paths.local_units / name).chmod(0o600)
    (paths.local_units / "a.service.~1~").write_bytes(b"earlier")
    (paths.local_units / "b.service").mkdir()
    with pytest.raises(StorageError):
        replace(paths, CHANGE)
    (paths.local_units / "b.service").rmdir()
    replace(paths, CHANGE)
    replace(paths, {"a.service": b"newer"})
    copies = {"a.service.~1~": b"earlier", "a.service.~2~": b"own", "gone.service.d/x.conf.~1~": b"own"}
    assert visible(paths) == {**NEW, "a.service": b"newer", **copies}
    assert (paths.local_units / "a.service.~2~").stat().st_mode & 0o777 == 0o600
