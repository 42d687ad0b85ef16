# SPDX-License-Identifier: LGPL-2.1-or-later
"""The nodes' root file system: a cached Debian base, and an overlay layer with the package under test.

Both are cached in /var/cache/synod-lab/. RELEASE-HASH/ is built by mmdebstrap(1), and HASH is the hash of
the build's inputs. RELEASE-HASH+HASH/ contains the changes made by installing a .deb. A directory is built
under a temporary name and then renamed, so a directory with its final name is complete. Each base has a
lock for itself and its layers, so a build delays only those who need the same base. kernel-HASH/ is a
further layer for nodes with their own kernel.
"""

import hashlib
import os
import re
import shutil
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from synod.base.errors import SynodError, TimedOutError, UsageError
from synod.lab import sources, state
from synod.lab.process import require_programs, run, wait_until

CACHE: Final = Path("/var/cache/synod-lab")
KERNEL_ROOT: Final = "usr/lib/synod-lab/kernel"

_SYSTEM = (
    "systemd",
    "systemd-sysv",
    "dbus",
    "dbus-broker",
    "iproute2",
    "iputils-ping",
    "procps",
    "python3",
    "nftables",
)
_DEPENDENCIES = (
    "python3-click",
    "python3-cryptography",
    "python3-dateutil",
    "python3-dbus-fast",
    "python3-h11",
    "python3-msgpack",
    "python3-pyroute2",
    "python3-pystemd",
    "python3-tabulate",
)
"""The dependencies of Synod's package. They are in the base, so that dpkg needs no network to install it."""

# No periodic job may disturb a node, and no node may load modules into the host's kernel. On Debian 13, the
# attempt to load modules would leave the node degraded.
_MASKED = (
    "systemd-modules-load.service",
    "apt-daily.timer",
    "apt-daily-upgrade.timer",
    "dpkg-db-backup.timer",
    "e2scrub_all.timer",
    "fstrim.timer",
    "man-db.timer",
)

_DISABLED = ("dbus-broker.service",)
"""Nodes use Debian's default message bus, dbus-daemon. A test may enable dbus-broker on a node."""

_ENVIRONMENT = {
    "PATH": "/usr/sbin:/usr/bin:/sbin:/bin",
    "HOME": "/root",
    "LC_ALL": "C.UTF-8",
    "DEBIAN_FRONTEND": "noninteractive",
}
"""The environment of the packages' scripts. That of the caller would change the image for all later users:
with PYTHONPYCACHEPREFIX, for example, it would have no bytecode."""
_FOR_APT = ("http_proxy", "https_proxy", "ftp_proxy", "no_proxy", "SSL_CERT_FILE", "SSL_CERT_DIR")
"""The caller's variables that APT may need to reach the mirror."""

_BUILD_SEC = 1800.0
_INSTALL_SEC = 300.0
_RECENT_SEC = 600.0
"""A layer is kept this long after its last use. A lab records its chosen layer in much less time."""

_IN_OVERLAY = """set -eu
mount -t overlay overlay -o "lowerdir=$1,upperdir=$2,workdir=$3" "$4"
mount -t proc proc "$4/proc"
cd "$4"
shift 4
exec "$@"
"""
# policy-rc.d keeps invoke-rc.d(8) from starting services in the chroot. systemctl(1) detects a chroot
# itself.
_INSTALL = """set -eu
printf '#!/bin/sh\\nexit 101\\n' >usr/sbin/policy-rc.d
chmod 755 usr/sbin/policy-rc.d
mkdir tmp/packages
for file; do cp "$file" "tmp/packages/${file##*/}.deb"; done
chroot . dpkg --force-unsafe-io --install --recursive /tmp/packages
rm -r usr/sbin/policy-rc.d tmp/packages
"""


def prepare(release: str, packages: Sequence[str], deb: Path | None) -> tuple[str, ...]:
    """Return the overlay layers of the root file system, topmost first, and build any missing layer.

    Building the base takes 15 to 60 s, and the layer for a new .deb takes a few seconds. Raises UsageError
    if the release is unknown or one of the ``package_files()`` of ``deb`` is missing.
    """
    if release not in sources.RELEASES:
        raise UsageError(f"unknown Debian release '{release}'; try one of: {', '.join(sources.RELEASES)}")
    files = () if deb is None else package_files(deb)
    base = _base(release, packages)
    return (str(_with_packages(base, files)), str(base)) if files else (str(base),)


def kernel_layer() -> str:
    """Return the layer with User-mode Linux for nodes of any release, and build it if it is missing.

    It has the modules in /usr/lib/modules, and in KERNEL_ROOT a chroot with the kernel, its C library and
    bash. The kernel is the one that Debian unstable has at the time of the build. That of Debian 13 lacks
    the seccomp mode, and cannot start a process on a host with Intel AMX.
    """
    found = sources.load(sources.UNSTABLE)
    options = ("--variant=extract", "--include=user-mode-linux,bash")
    recipe = "\0".join((found.text, KERNEL_ROOT, *options))
    place = CACHE / f"kernel-{_digest(recipe.encode())}"
    with _maker_of(place) as draft:
        if draft is not None:
            root = draft / KERNEL_ROOT
            root.parent.mkdir(parents=True)
            _bootstrap(sources.UNSTABLE, found, root, options, what="unpack Debian's user-mode-linux")
            (root / "usr/lib/uml/modules").rename(draft / "usr/lib/modules")
    return str(place)


def package_files(deb: Path) -> tuple[Path, ...]:
    """Return the files of Synod's other packages that ``deb`` needs, also indirectly, followed by ``deb``.

    They are in the directory of ``deb``, under the names that the build gave them. Raises UsageError if a
    file is missing, and LabError if ``deb`` is not a Debian package.
    """
    if not deb.is_file():
        raise UsageError(f"'{deb}' is not a file; try: make deb")
    depends = run(
        ("dpkg-deb", "--field", str(deb.absolute()), "Depends"),
        what=f"read the package '{deb}'",
        timeout=_INSTALL_SEC,
    )
    ours = re.findall(r"(\S*synod\S*) \(= (\S+)\)", depends)
    files = [deb.with_name(f"{name}_{version}_all.deb") for name, version in ours]
    for file in files:
        if not file.is_file():
            raise UsageError(f"'{deb}' needs {file.name} in the same directory; try: make deb")
    return (*dict.fromkeys(needed for file in files for needed in package_files(file)), deb)


def in_overlay(
    layers: Sequence[str], node: Path, argv: Sequence[str], *, what: str, timeout: float, stdin: str = ""
) -> str:
    """Run a program with the overlay of ``layers`` as its working directory. Changes go to ``node``/upper.

    The mount exists only in the program's own mount namespace, so a crash leaves no mount behind.
    """
    for name in ("upper", "work", "root"):
        (node / name).mkdir(parents=True, exist_ok=True)
    places = (":".join(layers), str(node / "upper"), str(node / "work"), str(node / "root"))
    return run(
        (
            "unshare",
            "--mount",
            "--pid",
            "--fork",
            "--kill-child",
            "--propagation",
            "private",
            "--",
            "sh",
            "-c",
            _IN_OVERLAY,
            "sh",
            *places,
            *argv,
        ),
        what=what,
        timeout=timeout,
        stdin=stdin,
        environment=_ENVIRONMENT,
    )


def _base(release: str, packages: Sequence[str]) -> Path:
    found = sources.load(release)
    include = ",".join(dict.fromkeys((*_SYSTEM, *_DEPENDENCIES, *sorted(packages))))
    # Debian unstable is used to test the newest systemd, so its cached base expires every week.
    week = (time.strftime("%G-W%V"),) if release == sources.UNSTABLE else ()
    recipe = "\0".join((release, include, found.text, *_MASKED, *_DISABLED, *_ENVIRONMENT.values(), *week))
    place = CACHE / f"{release}-{_digest(recipe.encode())}"
    with _maker_of(place) as draft:
        if draft is not None:
            mask, disable = (
                f'--customize-hook=systemctl --root="$1" --quiet {verb} {" ".join(units)}'
                for verb, units in (("mask", _MASKED), ("disable", _DISABLED))
            )
            options = ("--variant=minbase", f"--include={include}", mask, disable)
            _bootstrap(release, found, draft, options, what=f"build the root file system of {release}")
    return place


def _bootstrap(
    release: str, found: sources.Sources, target: Path, options: Sequence[str], *, what: str
) -> None:
    require_programs("mmdebstrap")
    for_apt = (f"--aptopt={option}" for option in found.options)
    run(
        (str(shutil.which("mmdebstrap")), "--quiet", *options, *for_apt, release, str(target), "-"),
        what=what,
        timeout=_BUILD_SEC,
        stdin=found.text,
        environment=_ENVIRONMENT | {name: os.environ[name] for name in _FOR_APT if name in os.environ},
    )


def _with_packages(base: Path, files: Sequence[Path]) -> Path:
    place = CACHE / f"{base.name}+{_digest(b''.join(file.read_bytes() for file in files))}"
    with _maker_of(place) as draft:
        if draft is not None:
            scratch = draft.with_suffix(".scratch")
            _discard(scratch)
            paths = (str(file.absolute()) for file in files)
            in_overlay(
                (str(base),),
                scratch,
                ("sh", "-c", _INSTALL, "sh", *paths),
                what=f"install {files[-1].name} in {base.name}",
                timeout=_INSTALL_SEC,
            )
            (scratch / "upper").rename(draft)
            _discard(scratch)
            _drop_layers_of(base)
    os.utime(place)
    return place


@contextmanager
def _maker_of(place: Path) -> Iterator[Path | None]:
    """Yield a temporary path to build in, then rename it to ``place``. Yield None if that exists."""
    if place.is_dir():
        yield None
        return
    CACHE.mkdir(parents=True, exist_ok=True)
    lock = CACHE / f"{place.name.partition('+')[0]}.lock"
    with lock.open("a", encoding="utf-8") as file:
        if not wait_until(lambda: state.try_lock(file.fileno()), timeout=_BUILD_SEC):
            raise TimedOutError(f"another build has held {lock} for more than {_BUILD_SEC:g} s")
        if place.is_dir():
            yield None
            return
        draft = place.with_name(f"{place.name}.draft")
        _discard(draft)
        yield draft
        draft.rename(place)


def _drop_layers_of(base: Path) -> None:
    """Remove the layers of earlier packages, except those that a lab uses or may be about to use."""
    used = {layer for name in state.names() for layer in _layers(name)}
    for path in CACHE.glob(f"{base.name}+*"):
        is_recent = path.stat().st_mtime > time.time() - _RECENT_SEC
        if path.suffix != ".draft" and str(path) not in used and not is_recent:
            _discard(path)


def _layers(name: str) -> tuple[str, ...]:
    # An interrupted up() or down() leaves a directory without a state file.
    try:
        return state.load(name).layers
    except SynodError:
        return ()


def _discard(path: Path) -> None:
    if path.is_dir():
        shutil.rmtree(path)


def _digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:12]
