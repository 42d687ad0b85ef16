# SPDX-License-Identifier: LGPL-2.1-or-later
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.builds import DPKG_INSTALL, copy_packages
from harness.cluster import Cluster
from synod.base.errors import UsageError
from synod.lab.cluster import Lab
from synod.lab.rootfs import package_files
from tests.nodes.labs import lab_name
from tests.paths import ROOT

pytestmark = [pytest.mark.system, pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]

PLACES = (
    "/etc/needrestart/conf.d/synod.conf",
    "/usr/bin/synodctl",
    "/usr/lib/synod/synodd",
    "/usr/lib/synod/synod-ask",
    "/usr/lib/synod/synod-wait",
    "/usr/lib/systemd/system-generators/synod-generator",
    "/usr/lib/systemd/system/synod.service",
    "/usr/lib/systemd/catalog/synod.catalog",
    "/usr/lib/tmpfiles.d/synod.conf",
    "/usr/lib/synod/synod-watchdog",
    "/usr/share/dbus-1/system.d/org.synod1.conf",
    "/usr/share/bash-completion/completions/synodctl",
)

# What is tested is how the package treats the agent, not the agent.
STAND_IN = """[Unit]
ConditionPathExists=
[Service]
Type=exec
ExecStart=
ExecStart=sleep infinity
ExecStop=
WatchdogSec=0
"""
ON_BOTH_RELEASES = pytest.mark.parametrize("lab", ["trixie", "bookworm"], indirect=True)
"""pytest groups the tests by the position of a parameter, so the fixture's own release comes first."""
PACKAGES = "synod synod-fence python3-synod"
DEVICE = "/etc/synod/fence.d/rack.fence"


@pytest.fixture(scope="module")
def deb() -> Path:
    subprocess.run((ROOT / "packaging/build-deb", ROOT / "build"), check=True, timeout=300)
    (path,) = (ROOT / "build").glob("synod_*_all.deb")
    return path


@pytest.fixture(scope="module", params=["trixie"])
def lab(request: pytest.FixtureRequest, deb: Path) -> Iterator[Lab]:
    with Lab(lab_name("deb")) as made:
        made.up(nodes=1, release=request.param, deb=deb)
        made.write("node1", "/etc/systemd/system/synod.service.d/stand-in.conf", STAND_IN)
        made.exec("node1", ("systemctl", "daemon-reload"))
        yield made


def shell(lab: Lab, script: str, *, check: bool = True) -> subprocess.CompletedProcess[str]:
    return lab.exec("node1", ("sh", "-c", script), check=check, timeout=120)


def add_device(lab: Lab) -> None:
    text = "[Device]\nAgent=fence_synod_lab\nNodes=node2\n[Options]\nip=127.0.0.1\npassword=secret\n"
    lab.exec("node1", ("install", "--mode=600", "/dev/stdin", DEVICE), stdin=text)


def test_the_same_sources_make_the_same_package_anywhere_and_only_once(tmp_path: Path) -> None:
    # On copies: the working tree may change at any moment.
    folders = "src", "units", "generators", "libexec", "man", "examples", "cockpit", "packaging"
    for name in ("pyproject.toml", "LICENSE", *folders):
        for copy in ("one", "two"):
            (tmp_path / copy).mkdir(exist_ok=True)
            subprocess.run(("cp", "-R", ROOT / name, tmp_path / copy), check=True, timeout=60)
    built = []
    for copy in ("one", "two", "one"):
        command = (tmp_path / copy / "packaging/build-deb", tmp_path / copy / "build")
        subprocess.run(command, check=True, timeout=300)
        (path,) = (tmp_path / copy / "build").glob("synod_*_all.deb")
        files = sorted(path.parent.glob("*_all.deb"))
        built.append(([file.read_bytes() for file in files], path.stat().st_mtime_ns))
    assert built[0] == built[2]
    assert built[0][0] == built[1][0]


def test_lintian_finds_no_error(deb: Path) -> None:
    done = subprocess.run(
        ("lintian", "--allow-root", "--fail-on=error", *deb.parent.glob("*_all.deb")),
        text=True,
        capture_output=True,
        check=False,
        timeout=300,
    )
    assert done.returncode == 0, done.stdout


@pytest.mark.core
@ON_BOTH_RELEASES
def test_files_are_in_their_conventional_places_and_the_node_is_healthy(lab: Lab) -> None:
    assert shell(lab, f"ls -d {' '.join(PLACES)}").stdout.split() == sorted(PLACES)
    assert lab.status("node1") == "running", shell(lab, "systemctl --failed").stdout
    modes = shell(lab, "stat -c '%n %a' /run/synod /run/synod/grant /run/synod/up /var/lib/synod").stdout
    assert modes == "/run/synod 755\n/run/synod/grant 755\n/run/synod/up 755\n/var/lib/synod 700\n"
    assert shell(lab, "systemctl is-enabled synod.service").stdout == "enabled\n"
    assert shell(lab, f"dpkg --audit; dpkg --verify {PACKAGES}").stdout == ""


def test_the_modules_of_both_layers_have_bytecode(lab: Lab) -> None:
    for package in ("click", "synod"):
        pattern = f"usr/lib/python3/dist-packages/{package}/__pycache__/__init__.*.pyc"
        assert [file for layer in lab.state.layers for file in Path(layer).glob(pattern)], package


def test_grants_of_the_life_before_are_void_after_a_boot(lab: Lab) -> None:
    script = (
        "touch /run/synod/grant/a.service /run/synod/up/a.service /run/synod/lease; "
        "systemd-tmpfiles --create --remove --prefix=/run/synod; ls /run/synod/grant; echo --; "
        "systemd-tmpfiles --create --remove --boot --prefix=/run/synod; "
        "ls -A /run/synod/grant /run/synod/up; test ! -e /run/synod/lease"
    )
    assert shell(lab, script).stdout == "a.service\n--\n/run/synod/grant:\n\n/run/synod/up:\n"


def test_only_a_boot_removes_the_watchdogs_deadline(lab: Lab) -> None:
    """/run and CLOCK_BOOTTIME survive a soft-reboot, so an old deadline would reset the machine."""
    tmpfiles = "systemd-tmpfiles --create --remove --prefix=/run/synod"
    count = "grep -c 9 /run/synod/watchdog-deadline"
    script = (
        f"echo 999999999999999 1<>/run/synod/watchdog-deadline; {tmpfiles}; {count}; "
        f"{tmpfiles} --boot; cat /run/synod/watchdog-deadline"
    )
    assert shell(lab, script).stdout == "1\n0"


@pytest.mark.parametrize(
    ("line", "word"), [("synodctl cluster-log mi", "migrate"), ("fencectl conf", "confirm")]
)
def test_bash_completes_what_the_program_knows(lab: Lab, line: str, word: str) -> None:
    program = line.split()[0]
    script = (
        f". /usr/share/bash-completion/completions/{program}; "
        f"COMP_LINE='{line}' COMP_POINT={len(line)}; _{program}; echo ${{COMPREPLY[@]}}"
    )
    assert lab.exec("node1", ("bash", "-c", script)).stdout == f"{word}\n"


def test_a_node_has_the_simulator_but_the_lab_is_a_package_of_its_own(lab: Lab, deb: Path) -> None:
    shell(lab, "python3 -c 'import synod.sim.world'")
    done = shell(lab, "synodctl lab up", check=False)
    assert (done.returncode, done.stderr.partition("; ")[2]) == (1, "try: apt install synod-lab\n")
    shutil.copy(next(deb.parent.glob("synod-lab_*.deb")), Cluster(lab).path("node1", "/root/lab.deb"))
    # The node lacks systemd-container. The package replaces the fence agent that the lab has copied.
    shell(lab, "cp /usr/sbin/fence_synod_lab /root && dpkg --force-depends --install /root/lab.deb")
    shell(lab, "synodctl lab list && /usr/lib/python3/dist-packages/synod/lab/fence_synod_lab -o metadata")
    shell(lab, "dpkg --purge synod-lab && mv /root/fence_synod_lab /usr/sbin")
    assert shell(lab, "synodctl lab up", check=False).stderr == done.stderr


def test_an_upgrade_replaces_the_agent_and_touches_no_other_unit(lab: Lab, deb: Path) -> None:
    copy_packages(Cluster(lab), "node1", deb)
    lab.write("node1", "/etc/systemd/system/own.service", "[Service]\nExecStart=sleep infinity\n")
    shell(lab, "systemctl daemon-reload; systemctl start own.service synod.target synod.service")
    show = "systemctl show -P InvocationID own.service synod.target; systemctl show -P MainPID synod.service"
    *units, agent = shell(lab, show).stdout.split()
    lab.exec("node1", DPKG_INSTALL, timeout=120)
    *units_after, agent_after = shell(lab, show).stdout.split()
    assert units_after == units
    assert agent_after != agent


@pytest.mark.parametrize(
    ("obstacle", "complaint"),
    [
        (
            "/run/synod/grant/db.service",
            "synod: not removed: this node still holds the grant of 'db.service'",
        ),
        (
            "/etc/systemd/system/db.service.d/zzzz-synod-fallback.conf",
            "synod: not removed: the drop-in '/etc/systemd/system/db.service.d/zzzz-synod-fallback.conf'",
        ),
    ],
)
def test_removal_is_refused_while_the_node_answers_for_units(
    lab: Lab, obstacle: str, complaint: str
) -> None:
    lab.write("node1", obstacle, "")
    shell(lab, "systemctl start synod.service")
    done = shell(lab, "apt-get remove --yes synod", check=False)
    shell(lab, f"rm {obstacle}")
    assert done.returncode != 0
    assert complaint in done.stderr + done.stdout
    assert shell(lab, "dpkg-query -f '${db:Status-Status}' -W synod").stdout == "installed"
    assert shell(lab, "systemctl is-active synod.service").stdout == "active\n"


@pytest.mark.parametrize("command", ["apt-get purge --yes python3-synod", f"dpkg --purge {PACKAGES}"])
def test_a_refused_removal_keeps_the_packages_that_the_agent_needs(lab: Lab, command: str) -> None:
    lab.write("node1", "/run/synod/grant/db.service", "")
    done = shell(lab, command, check=False)
    shell(lab, "rm /run/synod/grant/db.service")
    assert "synod: not removed" in done.stderr + done.stdout
    assert shell(lab, "dpkg-query -f '${db:Status-Status} ' -W " + PACKAGES).stdout == "installed " * 3
    shell(lab, "synodctl --version && test -d /etc/synod/fence.d")
    shell(lab, f"apt-mark install {PACKAGES}")  # dpkg remembers the request


def test_removal_leaves_the_cluster_first(lab: Lab) -> None:
    # No agent answers here, so leaving fails, and so does the removal.
    lab.write("node1", "/etc/synod/member", "")
    done = shell(lab, "apt-get remove --yes synod", check=False)
    shell(lab, "rm /etc/synod/member")
    assert done.returncode != 0
    assert "synod: not removed: this node cannot leave its cluster" in done.stderr + done.stdout


def test_removal_is_refused_while_the_watchdog_is_armed(lab: Lab) -> None:
    shell(lab, "echo 999999999999999 1<>/run/synod/watchdog-deadline")
    done = shell(lab, "apt-get remove --yes synod", check=False)
    shell(lab, "echo 000000000000000 1<>/run/synod/watchdog-deadline")
    assert done.returncode != 0
    assert "synod: not removed: the watchdog of this node is armed" in done.stderr + done.stdout


def test_removal_is_refused_while_a_unit_needs_the_package_for_its_stop(lab: Lab) -> None:
    unit, agent = "synod-ocf@flag.service", "/usr/lib/ocf/resource.d/test/Flag"
    cases = "start) touch /run/flag;; stop) rm /run/flag;; monitor) [ -e /run/flag ] || exit 7;;"
    lab.write("node1", agent, f"#!/bin/sh\ncase $1 in {cases} esac\n")
    lab.write("node1", f"/run/systemd/system/{unit}.d/test.conf", "[X-OCF]\nAgent=ocf:test:Flag\n")
    shell(lab, f"chmod +x {agent} && systemctl daemon-reload && systemctl start {unit}")
    done = shell(lab, "apt-get remove --yes synod", check=False)
    assert f"synod: not removed: '{unit}' could not be stopped afterwards" in done.stderr + done.stdout
    shell(lab, f"test -e /run/flag && systemctl stop {unit} && test ! -e /run/flag")


@pytest.mark.core
@ON_BOTH_RELEASES
def test_removal_stops_the_agent_and_purge_forgets_everything(lab: Lab) -> None:
    check = "synod-health@dbus.service.service"
    shell(lab, f"systemctl start {check} synod-monitor.service")
    shell(lab, "touch /var/lib/synod/something; apt-get remove --yes synod")
    for unit in ("synod.service", "synod-watchdog.service", "synod-monitor.service", check):
        assert shell(lab, f"systemctl is-active {unit}", check=False).stdout == "inactive\n"
    left = shell(lab, "ls /var/lib/synod; ls -d /usr/lib/synod/synodd /usr/bin/synodctl", check=False)
    assert left.stdout == "something\n"
    shell(lab, "touch /etc/synod/synod.conf")
    add_device(lab)
    shell(lab, "apt-get purge --yes synod && test ! -e /var/lib/synod && test ! -e /run/synod")
    assert shell(lab, "find /etc/synod -type f; dpkg --verify synod-fence").stdout == f"{DEVICE}\n"
    assert "rack" in shell(lab, "fencectl list").stdout
    shell(lab, "dpkg --purge synod-fence python3-synod")
    assert shell(lab, "find /etc /run /usr/lib /var/lib -maxdepth 3 -type d -name synod").stdout == ""
    assert lab.status("node1") == "running"


def test_the_fence_package_needs_neither_the_agent_nor_its_libraries(deb: Path) -> None:
    with Lab(lab_name("own")) as lab:
        lab.up(nodes=1, deb=package_files(deb)[1])
        shell(lab, "dpkg --purge python3-cryptography python3-dateutil python3-h11 python3-pyroute2")
        shell(lab, "test -d /etc/synod/fence.d && test ! -e /usr/bin/synodctl")
        shell(lab, "python3 -c 'from synod.client import *'")
        add_device(lab)
        assert "rack" in shell(lab, "fencectl list").stdout
        assert lab.status("node1") == "running"


def test_a_lab_names_the_package_that_is_missing(deb: Path, tmp_path: Path) -> None:
    with pytest.raises(UsageError, match=r"needs python3-synod_\S+ in the same directory; try: make deb"):
        Lab("absent").up(deb=Path(shutil.copy(deb, tmp_path)))
