# SPDX-License-Identifier: LGPL-2.1-or-later
"""The gates stay closed if the generator's modules are unusable, as in an upgrade (docs/safety.md, 4.4)."""

import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from synod.early.unit_search import SEARCH_PATH, is_generated
from synod.host.generated import Generated
from synod.host.paths import Paths
from tests.early.test_systemd import loaded_by_systemd
from tests.generator.test_fixtures import contents
from tests.paths import ROOT, SRC

SERVICE = "[Service]\nExecStart=/bin/true\nRestart=always\n"
FILES = {
    "db.service": SERVICE + "[X-Synod]\n",
    "every@.service": SERVICE + "[X-Synod]\nInstances=all\n",
    "shop-web.service": SERVICE,
    "shop-.service.d/cluster.conf": " [X-Synod]\r\n",
    "part.service": SERVICE + "[Unit]\nPartOf=db.service\n",
    "plain.service": SERVICE + "# [X-Synod]\n",
    "service.d/refused.conf": "[X-Synod]\n",
    "synod.service": SERVICE + "[X-Synod]\n",
}
DAMAGES = {
    "missing": "rm -r ../../synod",
    "half unpacked": "mv gating.py gating.py.dpkg-new",
    "truncated": "truncate --size=100 unit_search.py",
    "two versions": "echo 'def parse(data): pass' >>unit_syntax.py",
}


@pytest.fixture
def paths():
    """A member with a copy of the generator and its modules."""
    with tempfile.TemporaryDirectory() as name:
        paths = Paths(root=Path(name))
        shutil.copytree(ROOT / "generators", paths.root / "generators")
        shutil.copytree(SRC / "synod/early", paths.root / "src/synod/early")
        write(paths.member, "cluster\nnode1\n")
        for file, text in FILES.items():
            write(paths.local_units / file, text)
        yield paths


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def reload(paths, damage="true"):
    subprocess.run(["sh", "-c", damage], cwd=paths.root / "src/synod/early", check=True, timeout=60)
    shutil.rmtree(paths.generator_output, ignore_errors=True)
    paths.generator_output.mkdir(parents=True)
    command, environment = (
        [paths.root / "generators/synod-generator", paths.generator_output],
        {"SYNOD_ROOT": str(paths.root)},
    )
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False, timeout=60)


@pytest.mark.parametrize("damage", DAMAGES)
def test_with_the_archive_a_boot_has_the_same_gates(paths, damage):
    """The other tests have no archive, as if it failed too."""
    archive = paths.root / "usr/lib/synod/generator.zip"
    archive.parent.mkdir(parents=True)
    subprocess.run([ROOT / "packaging/zip-generator", archive], check=True, timeout=60)
    write(paths.local_units / "nightly.service", SERVICE)
    write(paths.local_units / "nightly.timer", "[Timer]\nOnCalendar=daily\n[X-Synod]\n")
    assert reload(paths).returncode == 0
    before = contents(paths.generator_output)
    assert reload(paths, DAMAGES[damage]).returncode == 0
    assert contents(paths.generator_output) == before
    assert loaded_by_systemd(paths.root, ["part.service"])["part.service"]["ConditionPathExists"]


@pytest.mark.parametrize("damage", DAMAGES)
def test_at_boot_each_annotated_unit_needs_a_grant(paths, damage):
    closed = ["db.service", "every@one.service", "shop-web.service"]
    for number, directory in enumerate(one for one in SEARCH_PATH if not is_generated(f"/{one}")):
        write(paths.root / directory / f"in{number}.service", FILES["db.service"])
        closed.append(f"in{number}.service")
    done = reload(paths, DAMAGES[damage])
    assert (done.returncode, len(done.stderr.splitlines())) == (1, 1)
    assert (Generated(paths).units(), Generated(paths).problems()) == (None, (done.stderr.strip(),))
    loaded = loaded_by_systemd(paths.root, [*closed, "plain.service", "synod.service"])
    conditions = {
        name: one.split()[0] for name, unit in loaded.items() for one in unit["ConditionPathExists"]
    }
    assert conditions == {name: f"/run/synod/grant/{name}" for name in closed}


@pytest.mark.parametrize("damage", DAMAGES)
def test_a_reload_changes_nothing_for_the_units_that_the_agent_knows(paths, damage):
    def dropins():
        return {name: text for name, text in contents(paths.generator_output).items() if ".d/" in name}

    agent = Generated(paths)
    assert reload(paths).returncode == 0
    agent.check()
    before = dropins()
    write(paths.local_units / "new.service", FILES["db.service"])
    assert reload(paths, DAMAGES[damage]).returncode == 1
    after = dropins()
    assert "grant/%n" in after.pop("new.service.d/zzzz-synod-closed.conf")
    assert after == before
    assert not agent.check().needs_reload
    assert agent.parts() == {"part.service": ("db.service",)}
    agent.forget()
    assert agent.parts() == {}


def test_a_gated_fstab_entry_stays_detached_from_the_boot(paths):
    program = "usr/lib/systemd/system-generators/systemd-fstab-generator"
    (paths.root / program).parent.mkdir(parents=True)
    (paths.root / program).symlink_to(f"/{program}")
    write(paths.root / "etc/fstab", "data /data tmpfs defaults 0 0\n")
    write(paths.local_units / "data.mount.d/cluster.conf", "[X-Synod]\n")
    assert reload(paths).returncode == 0
    Generated(paths).check()
    assert reload(paths, DAMAGES["missing"]).returncode == 1
    assert (paths.generator_output / "local-fs.target.requires/data.mount").readlink() == Path("/dev/null")
    assert "local-fs.target" not in (paths.generator_output / "data.mount").read_text()


def test_nothing_is_gated_outside_a_cluster(paths):
    paths.member.unlink()
    done = reload(paths, DAMAGES["missing"])
    assert (done.returncode, done.stderr, contents(paths.generator_output)) == (0, "", {})
