# SPDX-License-Identifier: LGPL-2.1-or-later
"""The cache of root file systems. tests/nodes/lab/test_package.py looks into a real image."""

import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from synod.lab import rootfs
from synod.lab.process import wait_until

# Stands in for mmdebstrap(1), which needs a mirror and a minute. The image contains only the environment
# of the build, and a build with the package "slow" lasts until the file "go" exists.
BUILDER = """#!/bin/sh
eval "image=\\${$(($# - 1))}"
mkdir "$image"
env >"$image/environment"
echo "$image" >>"${0%/*}/builds"
case $* in *,slow*) timeout 120 sh -c 'until [ -e "$0" ]; do sleep 0.02; done' "${0%/*}/go";; esac
"""


@pytest.fixture(autouse=True)
def builder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "mmdebstrap").write_text(BUILDER)
    (tmp_path / "mmdebstrap").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(rootfs, "CACHE", tmp_path / "cache")
    assert shutil.which("mmdebstrap") == str(tmp_path / "mmdebstrap")


def test_a_build_inherits_only_what_apt_needs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    kept = {"https_proxy": "http://proxy.example:3128", "SSL_CERT_FILE": "/etc/example.pem"}
    for name, value in {**kept, "PYTHONPYCACHEPREFIX": "/elsewhere", "PGPORT": "1"}.items():
        monkeypatch.setenv(name, value)
    (image,) = rootfs.prepare("trixie", (), None)
    seen = dict(line.partition("=")[::2] for line in Path(image, "environment").read_text().splitlines())
    assert kept.items() <= seen.items()
    assert not {"PYTHONPYCACHEPREFIX", "PGPORT"} & set(seen)
    assert str(tmp_path) not in seen["PATH"]


def test_a_build_delays_only_those_who_need_the_same_image(tmp_path: Path) -> None:
    with ThreadPoolExecutor(3) as pool:
        try:
            first, second = (pool.submit(rootfs.prepare, "trixie", ("slow",), None) for _ in range(2))
            assert wait_until((tmp_path / "builds").exists, timeout=30)
            pool.submit(rootfs.prepare, "trixie", (), None).result(timeout=30)
            assert (first.done(), second.done()) == (False, False)
        finally:
            (tmp_path / "go").touch()
    assert first.result() == second.result()
    assert len((tmp_path / "builds").read_text().splitlines()) == 2
