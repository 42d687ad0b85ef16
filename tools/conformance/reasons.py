# SPDX-License-Identifier: LGPL-2.1-or-later
"""The intended differences between one node and the cluster, numbered as in synod-differences(7)."""

from typing import Final

from conformance.matrix import Cell

COMES_BACK: Final = "1: what went down with another unit comes back with it"
STRICT: Final = "nothing starts before what it requires is up; on one node that is chance without After="

_INTENDED: Final = {
    ("StopPropagatedFrom=", "restart"): COMES_BACK,
    ("StopPropagatedFrom=", "crash, Restart="): COMES_BACK,
    ("StopPropagatedFrom=", "unclean restart"): COMES_BACK,
    ("PropagatesStopTo=", "restart"): COMES_BACK,
    ("PropagatesStopTo=", "crash, Restart="): COMES_BACK,
    ("PropagatesStopTo=", "unclean restart"): COMES_BACK,
    ("Requires= alone", "start failure"): STRICT,
    ("Requires= alone", "job timeout"): STRICT,
    ("Requires= alone", "cancel"): STRICT,
}


def intended(cell: Cell) -> str:
    """Return why a cell has to differ across nodes; empty when it must not."""
    return _INTENDED.get((cell.rule.name, cell.event.name), "")
