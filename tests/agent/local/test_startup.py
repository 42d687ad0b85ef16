# SPDX-License-Identifier: LGPL-2.1-or-later
"""What an agent concludes from the earlier agents of its boot."""

from pathlib import Path

import pytest

from synod.agent.local import startup as module
from synod.agent.local.startup import PAUSE_LEASES, REPEAT_USEC, STARTS_MAX, Startup
from synod.base.errors import ConfigError, DivergedError, ReplicaError, SynodError
from synod.host.paths import Paths


@pytest.fixture
def paths(tmp_path: Path) -> Paths:
    made = Paths(root=tmp_path)
    made.runtime.mkdir(parents=True)
    made.configuration.mkdir(parents=True)
    return made


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The time in microseconds, as the only item of a list."""
    time = [0]
    monkeypatch.setattr(module, "now", lambda: time[0])
    return time


def test_agents_that_are_killed_after_they_have_worked_are_no_crash_loop(paths: Paths) -> None:
    for _ in range(3 * STARTS_MAX):
        startup = Startup(paths)
        assert startup.check()
        startup.worked()


def test_agents_that_never_work_make_the_next_pause_for_longer_than_a_lease(
    paths: Paths, clock: list[int]
) -> None:
    for _ in range(STARTS_MAX):
        assert Startup(paths).check()
    startup = Startup(paths)
    clock[0] += startup.settings.lease_usec * 3 // 2
    with pytest.raises(SynodError, match="keeps failing"):
        startup.check()
    clock[0] = PAUSE_LEASES * startup.settings.lease_usec
    assert startup.check()
    with pytest.raises(SynodError, match="keeps failing"):
        Startup(paths).check()


def test_only_errors_in_quick_succession_are_a_crash_loop(paths: Paths, clock: list[int]) -> None:
    for pause in (0, REPEAT_USEC, REPEAT_USEC - 1):
        startup = Startup(paths)
        assert startup.check()
        startup.worked()
        clock[0] += pause
        startup.failed("the defect")
    with pytest.raises(SynodError, match="the defect"):
        Startup(paths).check()


def test_after_a_crash_an_invalid_file_leaves_the_settings_but_not_after_a_stop(paths: Paths) -> None:
    file = paths.configuration / "synod.conf"
    file.write_text("[Cluster]\nLeaseSec=30\n")
    first = Startup(paths)
    first.worked()
    assert first.warning() == ""
    file.write_text("[Cluster]\nLeaseSec=soon\n")
    second = Startup(paths)
    assert (second.check(), second.settings) == (True, first.settings)
    assert second.warning().startswith(f"{file}:2: ")
    second.stopped()
    with pytest.raises(ConfigError):
        Startup(paths)
    with pytest.raises(ConfigError):
        Startup(paths).check()


def test_without_a_record_an_invalid_file_does_not_end_every_agent(tmp_path: Path) -> None:
    paths = Paths(root=tmp_path)
    paths.configuration.mkdir(parents=True)
    (paths.configuration / "synod.conf").write_text("[Cluster]\nLeaseSec=soon\n")
    startup = Startup(paths)
    with pytest.raises(ConfigError):
        startup.check()


def test_an_entry_that_cannot_be_read_halts_all_agents_until_a_regular_stop(paths: Paths) -> None:
    Startup(paths).halted(ReplicaError("entry 7"))
    startup = Startup(paths)
    assert startup.check()
    with pytest.raises(ReplicaError, match="entry 7"):
        startup.check_replica()
    startup.stopped()
    Startup(paths).check_replica()


def test_a_state_that_differs_halts_all_agents_of_this_version(paths: Paths) -> None:
    Startup(paths).halted(DivergedError("entry 7"))
    paths.starts.unlink()  # a reboot
    with pytest.raises(DivergedError, match=r"entry 7; .*leave --force"):
        Startup(paths).check_replica()
    paths.diverged.write_text("0.0.1\nentry 7\n")
    Startup(paths).check_replica()


def test_a_change_that_is_not_in_effect_is_a_warning(tmp_path: Path) -> None:
    paths = Paths(root=tmp_path)
    paths.configuration.mkdir(parents=True)
    startup, file = Startup(paths), paths.configuration / "synod.conf"
    file.write_text("[Cluster]\nLeaseSec=30\nPort=8470\n")
    assert startup.warning().startswith("the change of LeaseSec= in synod.conf is not in effect")
    assert Startup(paths).warning() == ""
