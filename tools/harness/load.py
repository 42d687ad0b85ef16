# SPDX-License-Identifier: LGPL-2.1-or-later
"""Busy loops that compete with the nodes of a lab for the processors."""

import contextlib
import os
import subprocess
from collections.abc import Iterator


@contextlib.contextmanager
def busy(count: int) -> Iterator[None]:
    """Have processes compete for the processors, each as a session; they end with this one in any case."""
    argv = ("/bin/sh", "-c", f"while kill -0 {os.getpid()}; do :; done 2>/dev/null")
    with contextlib.ExitStack() as loops:
        for _ in range(count):
            loops.callback(loops.enter_context(subprocess.Popen(argv, start_new_session=True)).kill)
        yield
