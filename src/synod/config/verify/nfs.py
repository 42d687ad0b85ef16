# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds an NFS server that can move, but whose clients could not reclaim their locks on the next node.

Source: nfs.conf(5), nfsdcld(8), and RFC 8881, sections 2.10.4 (server scope) and 8.4.2 (server failure).
"""

import configparser
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Final

from synod.base.ids import UnitName
from synod.config.annotation import Annotation
from synod.config.finding import Finding
from synod.config.load import load_unit
from synod.config.verify.view import View, at_annotation, eligible

NFS_SERVER: Final = UnitName("nfs-server.service")
_TRACKER: Final = UnitName("nfsdcld.service")
_CLIENT_LIST: Final = PurePosixPath("/var/lib/nfs/nfsdcld")
"""The default of storagedir=."""


def lost_locks(view: View, annotation: Annotation) -> Iterator[Finding]:
    """Report each missing setting of NFS in synod-storage(7), if the annotation is that of the server."""
    spec = annotation.spec
    if annotation.unit != NFS_SERVER or spec is None or not spec.is_exclusive:
        return
    tracker = view.units.get(_TRACKER) or load_unit(view.index, _TRACKER, view.host)
    if len(eligible(spec) or ()) == 1 or not (tracker.fragment or _TRACKER in view.units):
        return
    settings = _read_settings(view.index.root)
    hints = []
    if not settings.get("nfsd", "scope", fallback=""):
        hints.append("set the same scope= in [nfsd] of nfs.conf(5) on all nodes")
    if not settings.get("nfsdcld", "storagedir", fallback="") and not _is_default_shared(view):
        hints.append("set storagedir= in [nfsdcld] of nfs.conf(5) to a directory on the shared file system")
    whole = [name for key in ("PartOf", "BindsTo") for name, _, _ in tracker.names("Unit", key, view.host)]
    if not whole and tracker.annotation is None:
        hints.append(f"give {_TRACKER} PartOf={NFS_SERVER} in [Unit]")
    for hint in hints:
        yield at_annotation(annotation, "nfs-locks", "the clients lose their locks in a move", hint=hint)


def _read_settings(root: Path) -> configparser.ConfigParser:
    """Read nfs.conf(5). A line that is no assignment is skipped, as nfs-utils does."""
    settings = configparser.ConfigParser(strict=False, interpolation=None)
    for path in (root / "etc/nfs.conf", *sorted(root.glob("etc/nfs.conf.d/*.conf"))):
        with suppress(OSError, configparser.Error):
            # configparser would take an indented line for the continuation of a value.
            settings.read_file(map(str.strip, path.read_text(errors="replace").splitlines()))
    return settings


def _is_default_shared(view: View) -> bool:
    """Return whether a mount or a symbolic link takes the default directory off the node's own disk."""
    for place in _CLIENT_LIST, _CLIENT_LIST.parent:
        mount = UnitName(f"{'-'.join(place.parts[1:])}.mount")
        has_mount = mount in view.units or view.index.find(mount).fragment
        if has_mount or (view.index.root / place.relative_to("/")).is_symlink():
            return True
    return False
