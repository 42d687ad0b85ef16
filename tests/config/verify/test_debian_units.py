# SPDX-License-Identifier: LGPL-2.1-or-later
"""The linter reports no false positives for the units that Debian's packages install."""

import subprocess
from pathlib import Path

import pytest

from synod.config.verify.linter import has_errors, verify
from tests.config.units import load_units

PACKAGES = (
    "systemd",
    "systemd-container",
    "apt",
    "dbus",
    "dpkg",
    "e2fsprogs",
    "etcd-server",
    "man-db",
    "nftables",
    "util-linux",
)
"""What every machine of the tests has; see HOST_PACKAGES in the Makefile."""
UNITS = "usr/lib/systemd/system"

TRUE = {
    ("apt-daily-upgrade.service", "kill-mode"): "what an upgrade restarts is not to be killed with it",
    ("rc-local.service", "endless-stop"): "nobody knows what the administrator's script has to wait for",
}
"""What a plain [X-Synod] section brings to light in some of them, with the package's reason."""
USUAL = ("no-stop-timeout", "not-enabled")
"""Most services leave the stop timeout to systemd's default, and no service is enabled in this root."""


def installed() -> list[Path]:
    """List the unit files of the packages, without symlinks."""
    listed = subprocess.run(("dpkg-query", "-L", *PACKAGES), capture_output=True, text=True, check=True)
    names = {
        Path(line).name for line in listed.stdout.splitlines() if Path(line).parent.match("systemd/system")
    }
    return [
        path
        for name in sorted(names)
        if (path := Path("/") / UNITS / name).is_file() and not path.is_symlink()
    ]


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """A machine that has the units of this one as they were installed, and nothing else."""
    (tmp_path / UNITS).parent.mkdir(parents=True)
    (tmp_path / UNITS).symlink_to(Path("/") / UNITS)
    return tmp_path


def test_as_they_are(root: Path) -> None:
    files = [root / UNITS / path.name for path in installed()]
    assert len(files) >= 100
    assert [str(found) for found in verify(root, files)] == []
    assert [str(found) for found in verify(root)] == []


def test_as_units_of_a_cluster(root: Path) -> None:
    names = [path.name for path in installed() if path.suffix == ".service" and "@" not in path.name]
    units = load_units(root, names)
    late = [name for name, unit in units.items() if unit.value("Unit", "DefaultDependencies") != "no"]
    assert len(late) >= 20
    found = {}
    for name in late:
        draft = root / "draft" / f"{name}.d" / "cluster.conf"
        draft.parent.mkdir(parents=True)
        draft.write_text("[X-Synod]\n")
        found |= {(one.unit, one.code): str(one) for one in verify(root, [draft]) if one.code not in USUAL}
    assert found.keys() == TRUE.keys(), "\n".join(found.values())


SERVERS = {
    "mariadb-server": "mariadb.service",
    "nginx-common": "nginx.service",
    "haproxy": "haproxy.service",
    "postgresql-common": "postgresql.service",
    "redis-server": "redis-server.service",
    "apache2": "apache2.service",
}
"""Packages that are downloaded but not installed, because they would start their servers."""


@pytest.mark.slow
def test_no_error_keeps_a_common_server_from_starting(tmp_path: Path) -> None:
    subprocess.run(("apt-get", "download", *SERVERS), cwd=tmp_path, capture_output=True, check=True)
    root = tmp_path / "root"
    (root / UNITS).mkdir(parents=True)
    (root / "lib").symlink_to("usr/lib")
    unpack = 'dpkg-deb --fsys-tarfile "$1" | tar -x --keep-directory-symlink --wildcards "*/system/*"'
    for package in tmp_path.glob("*.deb"):
        subprocess.run(("sh", "-c", unpack, "sh", package), cwd=root, check=True)
    for name in SERVERS.values():
        assert (root / UNITS / name).is_file()
        dropin = root / "etc/systemd/system" / f"{name}.d/cluster.conf"
        dropin.parent.mkdir(parents=True)
        dropin.write_text("[X-Synod]\n")
    findings = verify(root)
    assert ("mariadb.service", "send-sigkill") in [(one.unit, one.code) for one in findings]
    assert [str(one) for one in findings if has_errors([one])] == []
