# SPDX-License-Identifier: LGPL-2.1-or-later
"""Address=: the agent reads what the generator writes, and the programs that come before a reload agree."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from synod.base.ids import UnitName
from synod.config.dropins import scan
from synod.config.edits import edits
from synod.config.load import load_unit
from synod.config.specifiers import Host
from synod.config.verify.incremental import IncrementalErrors
from synod.config.verify.linter import load_all, verify
from tests.generator.test_fixtures import run as generate
from tests.paths import ROOT, SRC

ETC = "etc/systemd/system"
ADDRESS = UnitName("synod-address@192.0.2.10-24.service")
SERVICE = "[Service]\nType=notify\nTimeoutStopSec=20\nExecStart=/bin/x\n"


@pytest.fixture
def root(tmp_path: Path) -> Path:
    for directory in (ETC, "etc/synod", "usr/lib/systemd/system", "new"):
        (tmp_path / directory).mkdir(parents=True)
    (tmp_path / "etc/synod/member").touch()
    shutil.copy(ROOT / "units/synod-address@.service", tmp_path / "usr/lib/systemd/system")
    return tmp_path


def write(path: Path, *lines: str) -> Path:
    path.parent.mkdir(exist_ok=True)
    path.write_text("\n".join(("[X-Synod]", *lines, SERVICE)))
    return path


def reload(root: Path) -> None:
    shutil.rmtree(output := root / "run/systemd/generator", ignore_errors=True)
    output.mkdir(parents=True)
    assert generate(root, str(output)).returncode == 0


CHANGES = [
    ["Address=192.0.2.10/24"],
    ["Address=192.0.2.10/24@eth1", "Ticket=%p", "Manage=no"],
    ["Address=192.0.2.10/24", "AllowOverlap=yes"],
    ["Address=192.0.2.10/24", "Instances=all", "AllowOverlap=yes", "Prefer=a:5", "Failback=yes"],
    ["Address=192.0.2.10/24", "Instances=2"],
    [f"Wants={ADDRESS}"],
]


def test_plan_and_verify_foresee_each_change_of_the_generated_annotation(root: Path) -> None:
    seen = set()
    for lines in CHANGES:
        file = write(root / "new/web.service", *lines)
        (planned,) = (one.spec for one in edits(root, [file], [ADDRESS], Host()) if one.unit == ADDRESS)
        assert [str(one) for one in verify(root, [file])] == []
        shutil.copy(file, root / ETC)
        linted = load_all(scan(root), Host())[ADDRESS].annotation
        reload(root)
        read = load_unit(scan(root), ADDRESS, Host()).annotation
        assert planned == linted.spec == read.spec
        assert [str(one) for one in verify(root)] == []
        seen.add(read.spec)
    assert len(seen) == len(CHANGES)


@pytest.mark.parametrize("length", [24, 32])
def test_an_address_has_one_owner(root: Path, length: int) -> None:
    write(root / ETC / "web.service", "Address=192.0.2.10/24")
    reload(root)
    file = write(root / "new/app.service", f"Address=192.0.2.10/{length}")
    (found,) = verify(root, [file])
    assert str(found).startswith(
        f"{file}:2: app.service: error: Address=192.0.2.10/{length}: web.service already"
    )
    # The agent finds it too, although it checks only the neighbours of a unit that has changed.
    units = load_all(index := scan(root), Host())
    before = IncrementalErrors().updated(units, index, Host())
    shutil.copy(file, root / ETC)
    after = before.updated(load_all(index := scan(root), Host()) | units, index, Host())
    assert sorted(after.found) == ["app.service", "web.service"]
    assert after.updated(units, index, Host()).found == {}


@pytest.mark.parametrize("name", ["job@.service", "job-.service.d/x.conf", f"{ADDRESS}.d/x.conf"])
def test_a_file_for_several_units_or_for_an_address_has_no_address(root: Path, name: str) -> None:
    write(root / ETC / "job-a.service")
    file = write(root / ETC / name, "Address=192.0.2.77/24")
    reload(root)
    assert [(one.code, one.file, one.line) for one in verify(root)] == [("bad-value", str(file), 2)]
    assert list(root.glob("run/systemd/generator/*77*")) == []


NETWORKS = {"a": ["192.0.3.0/24", "2001:db8::/64"], "b": ["192.0.4.0/24"]}


@pytest.mark.root
@pytest.mark.parametrize(
    ("lines", "networks", "code"),
    [
        (["Address=192.0.2.10/24"], NETWORKS, ""),
        (["Address=192.0.9.10/24"], NETWORKS, "unknown-network"),
        (["Address=192.0.9.10/24", "Where=rack=1"], NETWORKS, "unknown-network"),
        (["Address=192.0.9.10/24@eth0"], NETWORKS, ""),
        (["Address=192.0.9.10/24"], NETWORKS | {"c": None}, "no-network"),
        (["Address=192.0.9.10/24"], {}, "no-network"),
        (["Address=192.0.3.10/24"], NETWORKS, "no-network"),
        (["Address=192.0.3.10/24 2001:db8::10/64", "Nodes=a"], NETWORKS, ""),
        (["Address=192.0.3.10/24", "Nodes=b"], NETWORKS | {"c": None}, "unknown-network"),
        (["Address=192.0.3.10/24", "AvoidNodes=a"], NETWORKS, "unknown-network"),
        (["Address=192.0.2.10/24", "Nodes=a b"], NETWORKS, "unknown-network"),
    ],
)
def test_an_address_in_no_network(root: Path, lines: list[str], networks: object, code: str) -> None:
    """The program runs in a network of its own. tests/nodes/address has the refusal by a real cluster."""
    file = write(root / "new/web.service", *lines)
    program = (
        "from pathlib import Path; from synod.config.verify.linter import verify;"
        f"found = verify(Path('{root}'), [Path('{file}')], programs=Path('/'), networks=lambda: {networks});"
        "print(*(one.code for one in found if 'network' in one.code))"
    )
    script = 'ip link add eth0 type bridge; ip address add 192.0.2.1/24 dev eth0; exec "$@"'
    argv = ("unshare", "--net", "sh", "-ec", script, "sh", sys.executable, "-Bc", program)
    environment = {"PYTHONPATH": str(SRC), "PATH": "/usr/sbin:/usr/bin"}
    assert subprocess.check_output(argv, env=environment, text=True, timeout=120).strip() == code
