# SPDX-License-Identifier: LGPL-2.1-or-later
"""A root directory with the template and Debian's resource agents, and runners below it."""

import os
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from tests.monitor.processes import MonitorProcess
from tests.paths import ROOT

UNIT = "synod-ocf@r.service"
WAIT_SEC = 30


class Host:
    """Starts runners as systemd would, and receives their notifications."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.dropin = root / f"etc/systemd/system/{UNIT}.d/r.conf"
        self.saved = root / f"run/synod-ocf/{UNIT}/saved.json"
        self.state = root / "Dummy-r.state"
        for name in (self.dropin.parent, "usr/lib/systemd/system", "usr/lib/ocf/resource.d/test"):
            (root / name).mkdir(parents=True)
        shutil.copy(ROOT / "units/synod-ocf@.service", root / "usr/lib/systemd/system")
        for name in ("usr/lib/ocf/lib", "usr/lib/ocf/resource.d/heartbeat"):
            (root / name).symlink_to(f"/{name}")
        (root / "usr/lib/synod").mkdir()
        self.install(ROOT)
        self.monitor = MonitorProcess(root)
        self.manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.manager.bind("")
        self.manager.settimeout(WAIT_SEC)
        self.children: list[subprocess.Popen[str]] = []

    def install(self, tree: Path, python: str = sys.executable) -> None:
        """Replace the programs by those of a source tree."""
        programs = self.root / "usr/lib/synod"
        for old in programs.glob("synod-*"):
            old.unlink()
        for stub in tree.glob("libexec/synod-*stub"):
            (programs / stub.name).symlink_to(stub)
        (programs / "synod-ocf").write_text(
            f"#!{python} -BS\nimport sys\nsys.path.append({str(tree / 'src')!r})\n"
            "from synod.ocf.main import main\nsys.exit(main())\n"
        )
        (programs / "synod-ocf").chmod(0o755)

    def configure(self, agent: str, *lines: str) -> None:
        self.dropin.write_text("\n".join(("[X-OCF]", f"Agent=ocf:{agent}", *lines, "")))

    def faulty(self, cases: str, *lines: str) -> None:
        """Configure Dummy behind a script that records each action, and first runs these shell cases."""
        script = self.root / "usr/lib/ocf/resource.d/test/Faulty"
        script.write_text(
            f"#!/bin/sh\necho $1 >>{self.root}/actions\ncase $1 in {cases} esac\n"
            "exec $OCF_ROOT/resource.d/heartbeat/Dummy $1\n"
        )
        script.chmod(0o755)
        self.configure("test:Faulty", *lines)

    def actions(self) -> str:
        return " ".join((self.root / "actions").read_text().split())

    def begin(self, verb: str, unit: str = UNIT, **variables: str) -> subprocess.Popen[str]:
        variables |= dict.fromkeys(("SYNOD_ROOT", "HA_RSCTMP", "CREDENTIALS_DIRECTORY"), str(self.root))
        variables |= {"PATH": os.defpath}
        argv = (self.root / "usr/lib/synod/synod-ocf", verb, unit)
        self.children.append(
            subprocess.Popen(
                argv,
                env=variables,
                cwd=self.root,
                stdin=subprocess.DEVNULL,
                stderr=subprocess.PIPE,
                text=True,
            )
        )
        return self.children[-1]

    def start(self) -> subprocess.Popen[str]:
        runner = self.begin("run", NOTIFY_SOCKET="@" + self.manager.getsockname()[1:].decode())
        self.expect("READY=1")
        return runner

    def expect(self, text: str) -> None:
        while text not in self.manager.recv(4096).decode():
            pass


def finish(child: subprocess.Popen[str]) -> tuple[int, str]:
    said = child.communicate(timeout=WAIT_SEC)[1]
    assert "Traceback" not in said
    return child.returncode, said


def stop(child: subprocess.Popen[str]) -> tuple[int, str]:
    child.terminate()
    return finish(child)


@pytest.fixture
def host(tmp_path_factory):
    host = Host(tmp_path_factory.mktemp("ocf"))
    with host.manager, host.monitor:
        yield host
    for child in host.children:
        with child:
            child.kill()
