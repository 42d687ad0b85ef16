# SPDX-License-Identifier: LGPL-2.1-or-later
"""apt installs Synod on a bare node from the repository of ``make repo``, and checks its signature."""

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.cluster import Cluster
from tests.nodes.labs import BOTH_RELEASES, deb, needs
from tests.paths import ROOT

pytestmark = [pytest.mark.system, BOTH_RELEASES, needs(nodes=1, package="")]

SOURCE = "deb [signed-by=/srv/repo/synod.gpg] file:/srv/repo ./\n"
APT = ("apt-get", "-y", "-o", "Dir::Etc::SourceList=/srv/synod.list", "-o", "Dir::Etc::SourceParts=-")


@pytest.fixture
def repository(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    build = tmp_path_factory.mktemp("b")
    monkeypatch.setenv("GNUPGHOME", str(tmp_path_factory.mktemp("g")))
    for path in deb().parent.glob("*_all.deb"):
        shutil.copy(path, build)
    command = (ROOT / "packaging/build-repo", build, "packager")
    try:
        refused = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
        assert (refused.returncode, refused.stderr.count("\n"), list(build.glob("repo*"))) == (1, 1, [])
        generate = ("gpg", "--batch", "--passphrase=", "--quick-generate-key", "packager", "ed25519")
        subprocess.run(generate, check=True, timeout=60)
        subprocess.run(command, check=True, timeout=60)
        yield build / "repo"
    finally:
        subprocess.run(("gpgconf", "--kill", "gpg-agent"), check=True, timeout=60)


def test_apt_installs_a_working_node(new_lab: Cluster, repository: Path) -> None:
    node = "node1"
    shutil.copytree(repository, new_lab.path(node, "/srv/repo"))
    new_lab.lab.write(node, "/srv/synod.list", SOURCE)
    new_lab.ok(node, "sed", "-i.signed", "s/^Origin: Synod/Origin: Other/", "/srv/repo/InRelease")
    assert "is not signed" in new_lab.run(node, *APT, "update").stderr
    new_lab.ok(node, "mv", "/srv/repo/InRelease.signed", "/srv/repo/InRelease")
    new_lab.ok(node, *APT, "update")
    new_lab.ok(node, "env", "DEBIAN_FRONTEND=noninteractive", *APT, "install", "synod", timeout=300)
    new_lab.ok(node, "synodctl", "init", "--name", "test")
