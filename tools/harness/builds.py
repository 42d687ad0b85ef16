# SPDX-License-Identifier: LGPL-2.1-or-later
"""Other versions of Synod: the package of an earlier commit, or edits of the files on a node.

In the two consecutive releases, the older lacks the command SetProperty, and the newer has added it at the
next feature level, as HACKING.md prescribes.
"""

import re
import shutil
import tempfile
from collections.abc import Mapping
from pathlib import Path

import synod
from harness.cluster import Cluster
from synod.base.errors import SynodError
from synod.lab import process, rootfs
from synod.model.commands import SetProperty
from synod.model.levels import SUPPORTED_LEVEL

PACKAGE = "/usr/lib/python3/dist-packages/synod"
DEBS = "/root/packages"
DPKG_INSTALL = ("dpkg", "--install", "--recursive", DEBS)
COMMANDS, LEVELS, STATE = "model/commands.py", "model/levels.py", "model/state.py"
NEXT = SUPPORTED_LEVEL + 1
LAST_RELEASE = "784dc62c"
"""The commit of version 0.2.0."""
_BUILD_SEC = 300.0

Build = Mapping[str, Mapping[str, str]]
"""For each edited file, the patterns of lines and their replacements."""

OLDER: Build = {COMMANDS: {r" +\| SetProperty": ""}}
NEWER: Build = {
    LEVELS: {r"SUPPORTED_LEVEL: Final = \d+": f"SUPPORTED_LEVEL: Final = {NEXT}"},
    COMMANDS: {rf"( +TAG = {SetProperty.TAG}\n +LEVEL =) \d+": rf"\1 {NEXT}"},
}


def use(cluster: Cluster, node: str, build: Build) -> None:
    """Replace the files and restart the agent, as an upgrade of the package does."""
    for name in (COMMANDS, LEVELS, STATE):
        text = (Path(synod.__file__).parent / name).read_text(encoding="utf-8")
        for pattern, replacement in build.get(name, {}).items():
            text, count = re.subn(f"^{pattern}$", replacement, text, flags=re.MULTILINE)
            if count != 1:
                raise SynodError(f"{name}: {count} lines match '{pattern}'; adapt tools/harness/builds.py")
        cluster.lab.write(node, f"{PACKAGE}/{name}", text)
    cluster.ok(node, "systemctl", "restart", "synod.service")


def copy_packages(cluster: Cluster, node: str, deb: Path) -> None:
    """Copy a package and those that it needs to a running node, where ``DPKG_INSTALL`` installs them."""
    directory = cluster.path(node, DEBS)
    directory.mkdir(exist_ok=True)
    for file in rootfs.package_files(deb):
        shutil.copy(file, directory)


def package_of(commit: str, directory: Path) -> Path:
    """Return the package of a commit, which is built once and kept in ``directory``.

    Raises SynodError if the build fails or the repository lacks the commit, as a shallow clone does.
    """
    package = directory / f"synod-{commit}" / "synod.deb"
    if not package.exists():
        # Outside the working tree, because build-deb leaves out the files that git ignores.
        with tempfile.TemporaryDirectory(prefix="synod-build-") as tree:
            for argv in (
                ("git", "-C", str(Path(__file__).parents[2]), "archive", f"--output={tree}/all.tar", commit),
                ("tar", "-C", tree, "-xf", f"{tree}/all.tar"),
                (f"{tree}/packaging/build-deb", "build"),
            ):
                process.run(argv, what=f"build commit {commit} of Synod's repository", timeout=_BUILD_SEC)
            *needed, built = rootfs.package_files(next(Path(tree, "build").glob("synod_*.deb")))
            package.parent.mkdir(parents=True, exist_ok=True)
            for file in needed:
                shutil.copy(file, package.parent)
            shutil.move(built, package)
    return package
