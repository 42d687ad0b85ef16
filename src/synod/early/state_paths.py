# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the name of a path says about whether it holds data. Source: file-hierarchy(7)."""

from synod.early.mount_table import is_within

STATE_TREES = ("/var/lib", "/var/spool")
"""Whatever a program keeps below these is its state."""
_NO_DATA = (
    *("/run", "/var/run", "/var/lock", "/tmp", "/var/tmp", "/var/cache", "/var/log"),  # noqa: S108
    *(
        "/etc",
        "/boot",
        "/dev",
        "/proc",
        "/sys",
        "/bin",
        "/sbin",
        "/lib",
        "/usr/bin",
        "/usr/sbin",
        "/usr/lib",
    ),
    *("/usr/local/bin", "/usr/local/sbin", "/usr/local/lib", "/usr/local/etc"),
)
_TOO_WIDE = ("/", "/var", "/usr", *STATE_TREES)
_SCRATCH = ("cache", ".cache", "tmp", "temp", "__pycache__")
_IMAGES = "/containers/storage/"
"""The store of containers-storage.conf(5). Apart from its volumes, it is a cache of images."""


def is_in_state_tree(path: str) -> bool:
    """Return whether a path is below one of ``STATE_TREES``."""
    return any(path.startswith(f"{tree}/") for tree in STATE_TREES)


def may_be_data(path: str) -> bool:
    """Return False for the places of programs, settings, the system's logs, caches and temporary files."""
    if path in _TOO_WIDE or any(is_within(path, tree) for tree in _NO_DATA):
        return False
    if _IMAGES in f"{path}/" and f"{_IMAGES}volumes/" not in path:
        return False
    # A service may well be named "cache".
    parts = path.split("/")[4 if is_in_state_tree(path) else 1 :]
    return not any(part in _SCRATCH for part in parts)
