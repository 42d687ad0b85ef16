# SPDX-License-Identifier: LGPL-2.1-or-later
"""Explains why a service could not execute a program, for the monitor and for the linter."""

import os

SEARCH_PATH = ("/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin")
"""The $PATH of a system service (systemd.exec(5))."""


def absence(program: str, root: str = "/") -> str:
    """Return a clause with the nearest right name; "" if the name or absolute path is an executable file."""
    directory, name = os.path.split(program)
    places = [directory] if directory else SEARCH_PATH
    paths = [os.path.join(root, place.lstrip("/"), name) for place in places]
    if any(os.path.isfile(path) and os.stat(path).st_mode & 0o111 for path in paths):
        return ""
    if any(map(os.path.exists, paths)):
        return f"cannot execute {program}: it is not an executable file"
    known = {
        one: os.path.join(place, one) if directory else one
        for place in reversed((*places, *SEARCH_PATH))
        for one in _names_in(os.path.join(root, place.lstrip("/")))
    }
    nearest = _nearest(name, list(known))
    hint = f"; did you mean {known[nearest]}?" if nearest else ""
    return f"cannot execute {program}: no such file{hint}"


def _names_in(directory: str) -> list[str]:
    try:
        return [name for name in os.listdir(directory) if os.path.isfile(os.path.join(directory, name))]
    except OSError:
        return []


def _nearest(name: str, names: list[str]) -> str:
    import difflib

    close = difflib.get_close_matches(name, names, 10, 0.7)
    # Among a thousand short names, swapped letters are the likelier mistake.
    return min(close, key=lambda one: sorted(one) != sorted(name), default="")
