# SPDX-License-Identifier: LGPL-2.1-or-later
"""The RPM packages: their files, rpmlint, and their scriptlets, which rpm runs on a Debian node."""

import re
import shutil
import subprocess
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.cluster import Cluster, boot
from tests.nodes.labs import lab_name
from tests.paths import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.sweep(keep=0)]

BUILD = ROOT / "build"
PACKAGES = re.findall(r"^Package: (\S+)", (ROOT / "packaging/debian/control").read_text(), re.M)
METADATA = re.compile(r"^/usr/share/(doc/[^/]+/(copyright|changelog)|lintian/|licenses/)|\.dist-info/")
CONVENTIONS = {
    r"\.gz$": "",
    r"/python3[.\d]*/(site|dist)-packages/": "/python3/",
    "/vendor-completions/": "/site-functions/",
}
KNOWN_WARNINGS = {
    "files-duplicate /usr/share/doc/synod/examples/": "each recipe is complete, so that it can be copied",
    "no-url-tag": "the project has no web site yet",
    "invalid-url Source0": "nor a published archive",
    "only-non-binary-in-usr-lib": "the units name their programs in /usr/lib/synod on every distribution",
    "package-with-huge-docs": "synod has the manual pages, and its code is in python3-synod",
    "dangling-relative-symlink /usr/lib/synod/crm/sm-notify": "only users of nfs-utils need it",
}
"""rpmlint.toml does not filter these, because a reviewer for Fedora would see them."""


def run(*argv: str | Path) -> str:
    done = subprocess.run(argv, capture_output=True, text=True, check=False, timeout=900)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def rpms() -> dict[str, Path]:
    run(ROOT / "packaging/build-rpm", BUILD)
    return {path.name.rsplit("-", 2)[0]: path for path in BUILD.glob("rpm/*.noarch.rpm")}


@pytest.fixture(scope="module")
def debs() -> dict[str, Path]:
    run(ROOT / "packaging/build-deb", BUILD)
    return {path.name.partition("_")[0]: path for path in BUILD.glob("*_all.deb")}


def files(listing: str) -> dict[str, str]:
    """Return the mode and link target by path, from lines like those of "ls -l". Directories are omitted."""
    found = {}
    for mode, path, target in re.findall(r"^([-l]\S+) .*? \.?(/.*?)( -> .*)?$", listing, re.M):
        for pattern, replacement in CONVENTIONS.items():
            path = re.sub(pattern, replacement, path)
        if not METADATA.search(path):
            found[path] = mode + target
    return found


def test_both_packagings_have_the_same_files(rpms: dict[str, Path], debs: dict[str, Path]) -> None:
    ours = {name: files(run("rpm", "-qplv", path)) for name, path in rpms.items()}
    assert sorted(ours) == sorted(PACKAGES)
    assert ours["synod"]["/usr/bin/synodctl"] == "-rwxr-xr-x"
    for name in PACKAGES:
        assert ours[name] == files(run("dpkg-deb", "--contents", debs[name])), name
        assert rpms[name].name.rsplit("-", 2)[1] == debs[name].name.split("_")[1]


@pytest.mark.parametrize("name", ["synod", "synod-dlm", "synod-fence"])
def test_an_upgrade_restarts_what_it_restarts_on_debian(
    rpms: dict[str, Path], debs: dict[str, Path], name: str
) -> None:
    def restarted(script: str) -> set[str]:
        arguments = " ".join(re.findall(r"(?:try-restart|\$_dh_action) (.*)", script))
        return set(re.findall(r"synod[\w.-]+", arguments))

    on_debian = restarted(run("dpkg-deb", "--info", debs[name], "postinst"))
    assert set() < on_debian <= restarted(run("rpm", "-qp", "--scripts", rpms[name]))


@pytest.mark.parametrize(("extra", "names"), [("agent", ["synod", "python3-synod"]), ("lab", ["synod-lab"])])
def test_the_libraries_of_an_extra_are_required(rpms: dict[str, Path], extra: str, names: list[str]) -> None:
    """rpm generates dependencies only for the other libraries."""
    extras = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    required = run("rpm", "-qp", "--requires", *(rpms[name] for name in names)).splitlines()
    assert {"python3dist({}) >= {}".format(*one.split(">=")) for one in extras[extra]} <= set(required)


def test_rpmlint_finds_no_error_and_no_new_warning(rpms: dict[str, Path]) -> None:
    report = run("rpmlint", "--config", ROOT / "packaging/rpm/rpmlint.toml", *BUILD.glob("rpm/*.rpm"))
    assert f"{len(rpms) + 1} packages" in report
    # rpmlint 2.4.0 looks for a program's name among the section numbers, so it finds no manual page.
    pages = re.findall(r"/man[18]/(.+)\.\d\.gz", run("rpm", "-qpl", *rpms.values()))
    mistaken = {f"no-manual-page-for-binary {name}" for name in pages}
    findings = set(re.findall(r": [EW]: (.*)", report)) - mistaken
    assert [text for text in findings if not text.startswith(tuple(KNOWN_WARNINGS))] == []


@pytest.fixture
def node(rpms: dict[str, Path]) -> Iterator[Cluster]:
    """A Debian 12 node without Synod. It has this machine's rpm, and the packages in /root."""
    with boot(lab_name("rpm"), nodes=1, release="bookworm") as cluster:
        for file in ("/usr/bin/rpm", *re.findall(r"=> (/\S+)", run("ldd", "/usr/bin/rpm"))):
            if not cluster.path("node1", file).exists():
                shutil.copy(file, cluster.path("node1", file))
        shutil.copytree(
            "/usr/lib/rpm", cluster.path("node1", "/usr/lib/rpm"), symlinks=True, dirs_exist_ok=True
        )
        for name in ("synod", "synod-fence", "python3-synod"):
            shutil.copy(rpms[name], cluster.path("node1", "/root"))
        # Fedora's module path and default preset.
        modules = "/usr/lib/python3.11/site-packages\n"
        cluster.lab.write("node1", "/usr/lib/python3/dist-packages/rpm.pth", modules)
        cluster.lab.write("node1", "/usr/lib/systemd/system-preset/99-default.preset", "disable *\n")
        yield cluster


@pytest.mark.system
def test_installation_upgrade_and_removal(node: Cluster) -> None:
    def shell(script: str) -> str:
        return node.ok("node1", "sh", "-ec", script, timeout=120)

    shell("rpm --install --nodeps /root/*.rpm")
    units = "synod.service synod.target synod-fenced.socket synod-fenced.path"
    assert shell(f"systemctl is-enabled {units} synod-hooks.service") == "enabled\n" * 4 + "disabled"
    assert shell(f"systemctl is-active {units}").split() == ["active"] * 4
    shell("synodctl init --name rpm; fencectl list; runuser -u nobody -- synodctl list-nodes")
    unit = "[X-Synod]\n[Service]\nExecStart=sleep infinity\n[Install]\nWantedBy=multi-user.target\n"
    node.write_units({"app.service": unit}, ["node1"])
    node.wait(lambda: "app.service" in node.rows("node1"), "the cluster knows app.service")
    shell("systemctl enable --now app.service")
    agent, instance = node.agent("node1"), node.invocation("node1", "app.service")

    # A reinstallation runs the same scriptlets as an upgrade.
    shell("rpm --reinstall --nodeps /root/*.rpm; until synodctl list-units; do sleep 1; done")
    assert node.agent("node1") != agent

    erase = "rpm --erase synod synod-fence python3-synod"
    assert "will start app.service" in shell(f"! {erase} 2>&1")
    shell("rpm --verify --nodeps synod synod-fence python3-synod; systemctl is-active app.service")
    assert node.invocation("node1", "app.service") == instance

    shell(f"systemctl disable app.service; {erase}; test ! -e /etc/synod/member; test ! -e /usr/lib/synod")
    assert shell("systemctl list-units --no-legend --state=running,listening,waiting 'synod*' 'app.*'") == ""
    assert shell("find /etc/systemd -name '*synod*'") == ""
