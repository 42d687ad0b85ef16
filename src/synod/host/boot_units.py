# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds the gated units that the boot of this machine starts. Without their gates, they would run here.

``systemctl is-enabled`` does not tell that: it misses a mount in /etc/fstab, the service of an enabled
timer, and a unit that an enabled unit requires. So this module follows the dependencies of default.target.
It needs no agent.

Source: systemd.special(7); systemctl(1), "show".
"""

import shlex
import subprocess
from collections.abc import Iterator, Sequence
from typing import Final

from synod.base.errors import SynodError
from synod.early.unit_names import template_of
from synod.host.generated import Generated
from synod.host.paths import Paths

TIMEOUT_SEC: Final = 30.0
"""The limit for each call of systemctl, which may have to wait for a daemon-reload."""
_PULLS: Final = ("Requires", "Wants", "BindsTo", "Upholds", "Triggers")
_HELPERS: Final = tuple(f"synod-{kind}@" for kind in ("gate", "hold", "await", "mirror", "bound", "pending"))
"""Only the generated drop-ins pull these in, so they start nothing on a machine that has left."""


def gated_boot_units(paths: Paths) -> dict[str, str]:
    """Map each gated unit that starts at boot to a unit that pulls it in, sorted by name.

    The result is empty if this machine is not a member.

    Raises SynodError if PID 1 cannot be queried.
    """
    generated = Generated(paths)
    gated = {*(generated.units() or generated.saved_units()), *generated.fallback_units()}
    if not gated:
        return {}
    pulled_by, level, found = {"default.target": ""}, ["default.target"], dict[str, str]()
    while level:
        names, level = level, []
        for name, unit in zip(names, _show(names), strict=True):
            if unit["LoadState"] != ["loaded"]:
                continue
            if name in gated or template_of(name) in gated:
                found[name] = pulled_by[name]
            for other in (other for key in _PULLS for other in unit.get(key, ())):
                if other not in pulled_by and not other.startswith(_HELPERS):
                    pulled_by[other] = unit["Id"][0]
                    level.append(other)
    return dict(sorted(found.items()))


def _show(units: Sequence[str]) -> Iterator[dict[str, list[str]]]:
    """Yield the properties of each unit, each as a list of words."""
    argv = ("systemctl", "show", f"--property=Id,LoadState,{','.join(_PULLS)}", "--", *units)
    try:
        done = subprocess.run(argv, capture_output=True, text=True, timeout=TIMEOUT_SEC, check=True)
    except (OSError, subprocess.SubprocessError):
        raise SynodError("cannot find out which units start at boot: 'systemctl show' has failed") from None
    for block in done.stdout.strip().split("\n\n"):
        pairs = (line.partition("=") for line in block.splitlines())
        yield {key: list(map(_unquote, value.split())) for key, _, value in pairs}


def _unquote(word: str) -> str:
    """Undo the quoting of a name with a backslash, which systemctl applies only in lists."""
    return shlex.split(word)[0] if word.startswith('"') else word
