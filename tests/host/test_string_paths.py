# SPDX-License-Identifier: LGPL-2.1-or-later
"""pathlib sees no name that the agent builds again and again. ``make faults-endurance`` shows the effect."""

import sys
from contextlib import contextmanager

from synod.config.dropins import scan
from synod.config.load import load_unit
from synod.config.settings import load_settings
from synod.config.specifiers import Host
from synod.config.unit_tree import UnitTree
from synod.host import in_use
from synod.host.generated import Generated
from synod.host.paths import Paths
from synod.host.runtime_files import GateFiles, Grant
from synod.host.systemd.cgroup import is_frozen, is_populated

UNIT = "job@unique.service"


@contextmanager
def never_in_pathlib(name=UNIT):
    callers = []

    def profile(frame, event, _):
        is_pathlib = event == "call" and frame.f_globals.get("__name__", "").startswith("pathlib")
        if is_pathlib and any(
            name in str(one) for one in frame.f_locals.values() if type(one) in (str, tuple)
        ):
            callers.append(frame.f_back.f_code.co_qualname)

    sys.setprofile(profile)
    try:
        yield
    finally:
        sys.setprofile(None)
    assert callers == []


def test_the_runtime_files_of_an_instance(tmp_path, monkeypatch):
    monkeypatch.setenv("SYNOD_ROOT", str(tmp_path))
    files = GateFiles(Paths(root=tmp_path))
    files.prepare()
    (tmp_path / "cgroup.controllers").touch()
    with never_in_pathlib():
        files.write_grant(Grant(unit=UNIT, instance=0, epoch=1, incarnation="boot"))
        files.mark_in_use(UNIT, is_up=True)
        assert (list(files.grants()), in_use.units(), files.repair()) == ([UNIT], [UNIT], ())
        assert not is_populated(f"/system.slice/{UNIT}", tmp_path)
        assert not is_frozen(f"/system.slice/{UNIT}", tmp_path)
        in_use.override(UNIT)
        assert files.remove_grant(UNIT)


def test_the_unit_files_of_an_instance(tmp_path):
    paths = Paths(root=tmp_path)
    paths.local_units.mkdir(parents=True)
    (paths.local_units / "job@.service").write_text("[X-Synod]\n")
    with never_in_pathlib():
        assert Generated(paths).set_fallbacks({UNIT: [UNIT]}).written == (UNIT,)
        tree = UnitTree(scan(tmp_path))
        assert len(tree.versions(UNIT)) == 1
        assert not tree.names(UNIT)
        assert load_unit(tree.index, UNIT, Host()).annotation is not None
        assert Generated(paths).set_fallbacks({}).removed == (UNIT,)


def test_the_settings_that_each_status_reads(tmp_path):
    (tmp_path / "etc/synod/synod.conf.d").mkdir(parents=True)
    (tmp_path / "etc/synod/synod.conf").touch()
    (tmp_path / "etc/synod/synod.conf.d/lease.conf").touch()
    with never_in_pathlib(".conf"):
        assert len(load_settings(tmp_path).files) == 2
