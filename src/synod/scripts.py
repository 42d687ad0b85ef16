# SPDX-License-Identifier: LGPL-2.1-or-later
"""The console scripts of pyproject.toml. Each runs its program, and reports a missing library in one line.

pip installs all scripts, whichever extras it has installed. This module imports no library.
"""

import sys
from collections.abc import Callable
from importlib import import_module
from typing import Final

from synod.early.standard_streams import ensure_standard_streams

MAINS: Final = {
    "synodctl": "synod.__main__:start",
    "synod-bus": "synod.bus.main:main",
    "synod-dlm": "synod.dlm.main:main",
    "synod-drbd": "synod.ocf.drbd.main:main",
    "synod-exporter": "synod.cli.exporter:main",
    "fencectl": "synod.cli.fencectl:main",
    "synod-fenced": "synod.fenced.main:main",
    "synod-fence-bus": "synod.fenced.bus:main",
    "synod-fence-disk": "synod.fence.disk.service:main",
    "fence_synod_libvirt": "synod.fence.libvirt:main",
    "fence_synod_sbd": "synod.fence.disk.agents:sbd_main",
    "fence_synod_scsi": "synod.fence.disk.agents:scsi_main",
    "synod-groups": "synod.groups.main:main",
    "synod-kubernetes": "synod.cli.kubernetes:main",
    "synod-monitor": "synod.monitor.main:main",
    "synod-ocf": "synod.ocf.main:main",
    "synodd": "synod.agent.__main__:start",
}
"""The main function of each script."""

_SOURCES: Final = {
    "click": "python3-click, or pip install .",
    "cryptography": "python3-cryptography, or pip install '.[agent]'",
    "dateutil": "python3-dateutil, or pip install .",
    "dbus_fast": "python3-dbus-fast, or pip install .",
    "h11": "python3-h11, or pip install '.[agent]'",
    "msgpack": "python3-msgpack, or pip install .",
    "prometheus_client": "python3-prometheus-client, or pip install '.[metrics]'",
    "pyroute2": "python3-pyroute2, or pip install '.[lab]'",
    "pystemd": "python3-pystemd, or pip install '.[agent]'",
    "synod.lab": "synod-lab",
    "tabulate": "python3-tabulate, or pip install .",
}
"""The Debian package and the extra of each module that an installation may lack."""


def run(program: str, main: Callable[[], int | None]) -> int | None:
    """Return the exit status of ``main``, or exit with 1 if it cannot import a library, however late."""
    ensure_standard_streams()
    try:
        return main()
    except ImportError as error:
        library = _library_of(error)
        if library is None:
            raise
        cause = "" if error.name == library else f" ({' '.join(str(error).split())})"
        sys.exit(f"{program}: cannot import {library}{cause}; try: apt install {_SOURCES[library]}")


def _library_of(error: ImportError) -> str | None:
    """Return the library that is missing, or whose own imports have failed. None means a defect of ours."""
    if error.name in _SOURCES:
        return error.name
    modules, trace = [], error.__traceback__
    while trace is not None:
        if trace.tb_frame.f_code.co_name == "<module>":  # click is also on the stack while it runs a verb
            modules.append(trace.tb_frame.f_globals["__name__"])
        trace = trace.tb_next
    packages = (module.partition(".")[0] for module in (*modules, error.name or ""))
    return next((package for package in packages if package in _SOURCES), None)


def _script(program: str) -> Callable[[], int | None]:
    module, _, function = MAINS[program].partition(":")
    return lambda: run(program, lambda: getattr(import_module(module), function)())


synodctl = _script("synodctl")
synod_bus = _script("synod-bus")
synod_dlm = _script("synod-dlm")
synod_drbd = _script("synod-drbd")
synod_exporter = _script("synod-exporter")
fencectl = _script("fencectl")
synod_fenced = _script("synod-fenced")
synod_fence_bus = _script("synod-fence-bus")
synod_fence_disk = _script("synod-fence-disk")
fence_synod_libvirt = _script("fence_synod_libvirt")
fence_synod_sbd = _script("fence_synod_sbd")
fence_synod_scsi = _script("fence_synod_scsi")
synod_groups = _script("synod-groups")
synod_kubernetes = _script("synod-kubernetes")
synod_monitor = _script("synod-monitor")
synod_ocf = _script("synod-ocf")
synodd = _script("synodd")
