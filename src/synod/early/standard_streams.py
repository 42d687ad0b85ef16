# SPDX-License-Identifier: LGPL-2.1-or-later
"""The first step of every program: replace missing standard streams by /dev/null.

The kernel starts its helpers, such as the handlers of DRBD, without descriptors 0 to 2. Python then sets
sys.stdout to None. Worse, the next socket or file gets one of these numbers, and receives whatever the
program or one of its children prints.

The programs that cannot import this module repeat the rule: the watchdog, fence_synod_lab, and those in Perl
and sh. tests/packages/test_standard_streams.py finds all programs and checks each.
"""

import posix
import sys

_STREAMS = (("stdin", "r"), ("stdout", "w"), ("stderr", "w"))


def ensure_standard_streams() -> None:
    """Open /dev/null on each of the descriptors 0 to 2 that is closed, and give it a stream in sys.

    Call it before anything else is opened. Child processes inherit the descriptors. Raises OSError only if a
    descriptor is closed and /dev/null cannot be opened.
    """
    for number, (name, mode) in enumerate(_STREAMS):
        try:
            posix.get_inheritable(number)
        except OSError:
            posix.set_inheritable(posix.open("/dev/null", posix.O_RDWR), True)  # the lowest free number
            stream = open(number, mode, errors="backslashreplace", closefd=False)  # noqa: SIM115
            setattr(sys, name, stream)
            setattr(sys, f"__{name}__", stream)
