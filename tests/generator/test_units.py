# SPDX-License-Identifier: LGPL-2.1-or-later
"""The unit files in units/ have the settings that prevent known races, and systemd verifies them."""

import os
import re
import shutil
import subprocess

import pytest

from synod.config.load import LoadedUnit, parse_unit
from synod.config.specifiers import Host
from synod.early.unit_syntax import parse
from tests.paths import ROOT

UNITS = ROOT / "units"
NAMES = sorted(path.name for path in UNITS.iterdir())
WAITERS = ("synod-await@.service", "synod-gate@.service", "synod-hold@.service")
HOST = Host()
INSTANCES = ("db.service", "a@b.service", "foo\\x2dbar.mount")


def load(name: str) -> LoadedUnit:
    return parse_unit(UNITS / name, [], unit=name.replace("@.", "@x.service.") if "@." in name else name)


def ordered_after(unit: LoadedUnit) -> set[str]:
    return {name for name, _, _ in unit.names("Unit", "After", HOST)}


def test_the_set_is_complete():
    assert NAMES == [
        "synod-address@.service",
        "synod-await@.service",
        "synod-bound@.target",
        "synod-bus.service",
        "synod-disks.service",
        "synod-dlm.service",
        "synod-dlm.socket",
        "synod-event@.service",
        "synod-exporter.service",
        "synod-exporter.socket",
        "synod-fence-bus.service",
        "synod-fence-disk.service",
        "synod-fenced.path",
        "synod-fenced.service",
        "synod-fenced.socket",
        "synod-gate@.service",
        "synod-groups.service",
        "synod-groups.socket",
        "synod-health@.service",
        "synod-hold@.service",
        "synod-hooks.service",
        "synod-isolate.service",
        "synod-kubernetes.service",
        "synod-lock-holders.service",
        "synod-mirror@.target",
        "synod-monitor.service",
        "synod-mount-users@.service",
        "synod-ocf-promoted@.service",
        "synod-ocf-stop@.service",
        "synod-ocf@.service",
        "synod-outlast@.target",
        "synod-pending@.target",
        "synod-pre.target",
        "synod-proof@.service",
        "synod-push@.path",
        "synod-push@.service",
        "synod-push@.timer",
        "synod-shutdown.service",
        "synod-skip-initrd.service",
        "synod-watchdog.service",
        "synod.service",
        "synod.target",
    ]


@pytest.mark.parametrize("name", NAMES)
def test_every_unit(name):
    file = parse((UNITS / name).read_bytes(), name)
    assert not file.problems
    unit = load(name)
    # An address or a resource is an ordinary unit of the administrator's: isolate may stop it.
    is_ordinary = name.startswith(("synod-address@", "synod-ocf@", "synod-ocf-promoted@"))
    assert unit.is_true("Unit", "IgnoreOnIsolate") is not is_ordinary
    assert unit.value("Unit", "Description")
    assert all(word.startswith("man:") for word in unit.value("Unit", "Documentation").split())


@pytest.mark.parametrize(
    "name", [*WAITERS, "synod.service", "synod-monitor.service", "synod-watchdog.service"]
)
def test_no_start_limit(name):
    """Frequent starts soon reach the default limit. A refused restart would disarm the watchdog."""
    assert load(name).value("Unit", "StartLimitIntervalSec") == "0"


def test_only_the_anchor_is_ordered_against_the_agent():
    """Otherwise the agent's start would wait behind a hold that waits for the agent."""
    for name in NAMES:
        expected = name == "synod.target"
        assert ("synod.service" in ordered_after(load(name))) == expected, name


def test_the_agent_does_not_pull_in_what_pulls_it_in():
    """PID 1 would keep a start job of a failing agent queued for ever."""
    unit = load("synod.service")
    wanted = {
        n for key in ("Wants", "Requires", "BindsTo", "Upholds") for n, _, _ in unit.names("Unit", key, HOST)
    }
    own = {name for name in wanted if name.startswith("synod")}
    assert own == {"synod-pre.target", "synod-watchdog.service"}


@pytest.mark.parametrize("name", ["synod-await@.service", "synod-gate@.service"])
def test_waiters_pull_the_agent_in_by_name(name):
    assert "synod.service" in {wanted for wanted, _, _ in load(name).names("Unit", "Wants", HOST)}


def test_the_agent_outlives_the_network_on_the_way_down():
    """Otherwise the bus and the network stop first, and a shutdown hangs until the holds time out."""
    assert {
        "dbus.service",
        "dbus.socket",
        "network.target",
        "systemd-networkd.service",
        "nftables.service",
        "systemd-logind.service",
    } <= ordered_after(load("synod-pre.target"))
    assert ordered_after(load("synod.service")) == {"synod-pre.target"}, "a restart would wait for others"


def test_a_hold_is_part_of_its_unit_and_not_bound_to_it():
    """With BindsTo=, a crashed unit would be restarted before its dependents were stopped."""
    hold = load("synod-hold@.service")
    assert hold.value("Unit", "PartOf") == "%i"
    assert hold.last("Unit", "BindsTo") is None
    assert "x.service" in ordered_after(hold)
    assert "synod-shutdown.service" in {name for name, _, _ in hold.names("Unit", "Before", HOST)}


def test_a_target_is_not_implicitly_ordered_after_the_mirrors_that_it_wants(tmp_path):
    """If systemd added that order, it would find a cycle through x.service."""
    mirrors = "synod-mirror@x.service.target synod-bound@x.service.target"
    (tmp_path / "t.target").write_text(f"[Unit]\nWants={mirrors} x.service\nBefore=x.service\n")
    (tmp_path / "x.service").write_text(f"[Unit]\nBefore={mirrors}\n[Service]\nExecStart=/bin/true\n")
    argv = ["env", f"SYSTEMD_UNIT_PATH={tmp_path}:{UNITS}:", "SYSTEMD_LOG_LEVEL=debug", "systemd-analyze"]
    found = subprocess.run([*argv, "verify", "t.target"], capture_output=True, text=True, check=False)
    assert "ordering cycle" not in found.stderr
    assert "synod-bound@x.service.target: Installed new job" in found.stderr


def test_mirrors_are_not_ordered_after_gates():
    for name in ("synod-mirror@.target", "synod-bound@.target"):
        assert not any("gate" in other for other in ordered_after(load(name)))


@pytest.mark.parametrize("name", ["synod-await@.service", "synod-gate@.service"])
def test_waits_end(name):
    assert 90 < int(load(name).value("Service", "TimeoutStartSec")) < 1000


@pytest.mark.parametrize("name", ["synod-await@.service", "synod-gate@.service"])
def test_a_killed_wait_is_no_success(name):
    unit = load(name)
    assert unit.value("Service", "SuccessExitStatus") == unit.value("Service", "KillSignal") == "SIGUSR1"


def test_the_agent_never_resets_the_node_and_is_always_up_again():
    unit = load("synod.service")
    assert unit.value("Service", "Restart") == "always"
    for section, key in (("Unit", "FailureAction"), ("Unit", "StartLimitAction"), ("Unit", "SuccessAction")):
        assert unit.last(section, key) is None
    assert unit.value("Service", "WatchdogSec") == "10"


def test_grants_survive_a_stop_of_the_agent():
    unit = load("synod.service")
    assert unit.value("Service", "RuntimeDirectory") == "synod synod-address"
    assert unit.is_true("Service", "RuntimeDirectoryPreserve")


def test_the_fence_daemon_has_the_priority_of_the_agent():
    agent, daemon = ((UNITS / f"{name}.service").read_text().split() for name in ("synod", "synod-fenced"))
    wanted = {line for line in agent if line.startswith(("Nice=", "CPUWeight=", "OOMScoreAdjust="))}
    assert len(wanted.intersection(daemon)) == 3


def test_the_watchdog_needs_nobody():
    unit = load("synod-watchdog.service")
    assert unit.value("Service", "Restart") == "always"
    assert unit.value("Unit", "DefaultDependencies") == "no"
    assert not [header for header in unit.fragment.headers if header.name == "Install"]
    for key in ("Requires", "Wants", "Conflicts", "PartOf", "FailureAction"):
        assert unit.last("Unit", key) is None


def test_only_the_watchdog_may_reset_the_machine():
    agent = set(load("synod.service").value("Service", "CapabilityBoundingSet").split())
    assert agent
    assert not agent & {"CAP_SYS_ADMIN", "CAP_SYS_BOOT", "CAP_NET_ADMIN"}
    assert "CAP_SYS_BOOT" in load("synod-watchdog.service").value("Service", "CapabilityBoundingSet")


@pytest.fixture
def installed(tmp_path):
    """The units in a search path of their own, with programs that exist."""
    place = tmp_path / "units"
    place.mkdir()
    for name in NAMES:
        text = re.sub(r"/usr/(lib/synod|bin)/synod[a-z-]*", "/bin/true", (UNITS / name).read_text())
        (place / name).write_text(text)
    return place


def analyze(place, verb, *arguments):
    environment = {**os.environ, "SYSTEMD_UNIT_PATH": f"{place}:/usr/lib/systemd/system"}
    command = ["systemd-analyze", verb, *arguments]
    return subprocess.run(
        command, env=environment, capture_output=True, text=True, check=False, timeout=120, cwd=place
    )


needs_systemd = pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="needs systemd-analyze")


@needs_systemd
def test_systemd_verifies_the_set(installed):
    plain = [name for name in NAMES if "@." not in name]
    instances = [name.replace("@.", f"@{unit}.") for name in NAMES if "@." in name for unit in INSTANCES]
    # Each unit that a hold is part of must exist to be verified.
    for unit in INSTANCES:
        text = (
            "[Mount]\nWhat=/x\nWhere=/foo-bar\n"
            if unit.endswith(".mount")
            else "[Service]\nExecStart=/bin/true\n"
        )
        (installed / unit).write_text(text)
    done = analyze(installed, "verify", "--man=no", *plain, *instances)
    assert (done.returncode, done.stderr) == (0, "")


@needs_systemd
def test_systemd_verifies_annotated_units_with_their_dropins(installed, tmp_path):
    root, output = tmp_path / "root", tmp_path / "out"
    units = root / "etc/systemd/system"
    units.mkdir(parents=True)
    output.mkdir()
    (root / "etc/synod").mkdir()
    (root / "etc/synod/member").write_text("x\n")
    service = "[Service]\nExecStart=/bin/true\n"
    (units / "db.service").write_text(f"[X-Synod]\nBefore=web.service\n{service}")
    (units / "web.service").write_text(f"[X-Synod]\nRequires=db.service\nAfter=db.service\n{service}")
    (units / "app.service").write_text(f"[X-Synod]\nBindsTo=db.service\nAfter=db.service\n{service}")
    (units / "shop@.service").write_text(f"[X-Synod]\nWants=db@%i.service\nAfter=db@%i.service\n{service}")
    (units / "shop@.timer").write_text("[Timer]\nOnCalendar=daily\n")
    (units / "stack.target").write_text("[X-Synod]\nRequires=web.service app.service\n")
    command = ["/usr/bin/python3", "-ISE", str(ROOT / "generators/synod-generator"), str(output)]
    subprocess.run(command, env={"SYNOD_ROOT": str(root)}, check=True, timeout=30)
    shutil.copytree(units, installed, dirs_exist_ok=True)
    shutil.copytree(output, installed, dirs_exist_ok=True)
    names = [
        "db.service",
        "web.service",
        "app.service",
        "shop@one.service",
        "shop@one.timer",
        "stack.target",
    ]
    done = analyze(installed, "verify", "--man=no", *names)
    assert (done.returncode, done.stderr) == (0, "")


@needs_systemd
@pytest.mark.parametrize(("name", "exposure"), [("synod.service", 35), ("synod-exporter.service", 10)])
def test_the_service_is_confined(installed, name, exposure):
    done = analyze(installed, "security", "--offline=yes", f"--threshold={exposure}", "--no-pager", name)
    assert done.returncode == 0, done.stdout[-400:]


@pytest.mark.parametrize("name", ["synod-bus.service", "synod-fence-bus.service", "synod-groups.service"])
def test_the_services_for_applications_have_limited_memory_and_are_killed_first(name):
    lines = (UNITS / name).read_text().partition("[Service]")[2].splitlines()
    assert {"OOMScoreAdjust=1000", "MemorySwapMax=0"} <= set(lines)
    assert any(line.startswith("MemoryMax=") and line.endswith("M") for line in lines)
