# SPDX-License-Identifier: LGPL-2.1-or-later
"""The replicated table of requests that have taken effect, which makes retries safe.

Every replica applies the same entries in the same order, so all replicas agree on which entry of a request
takes effect (dissertation, section 6.3). The table keeps a window of sequence numbers for each (client,
boot). The last number alone is not enough: a proposal that was lost with its leader may be retried after
later proposals have been committed. Every snapshot includes the table.
"""

from collections.abc import Iterable
from typing import Final

from synod.base.ids import NodeName
from synod.log.protocol.entries import ReqId
from synod.log.protocol.snapshot import Heard
from synod.log.protocol.timing import CLIENTS_MAX, PENDING_PROPOSALS_MAX

WINDOW: Final = PENDING_PROPOSALS_MAX
"""The number of sequence numbers tracked per client. A node never has more pending proposals."""

_MASK: Final = (1 << WINDOW) - 1
_WINDOW_BYTES: Final = WINDOW // 8


class EffectiveRequests:
    """The sequence numbers that have taken effect, for the CLIENTS_MAX most recent clients."""

    def __init__(self, heard: Iterable[Heard] = ()) -> None:
        """Start from the table of a snapshot, or with an empty table."""
        # (client, boot) -> (highest seq, bitmap in which bit i means that highest seq - i took effect). The
        # least recently used client comes first.
        self._seen: dict[tuple[NodeName, str], tuple[int, int]] = {
            (one.client, one.boot): (one.last, int.from_bytes(one.window, "big")) for one in heard
        }

    def heard(self) -> tuple[Heard, ...]:
        """Return the whole table, for a snapshot."""
        return tuple(
            Heard(client=client, boot=boot, last=last, window=bits.to_bytes(_WINDOW_BYTES, "big"))
            for (client, boot), (last, bits) in self._seen.items()
        )

    def take(self, req: ReqId) -> bool:
        """Record the request, and return whether it is new.

        A request older than the window counts as a duplicate, because its client cannot still be waiting for
        it.
        """
        key = (req.client, req.boot)
        last, bits = self._seen.pop(key, (0, 0))
        ahead = req.seq - last
        if ahead > 0:
            is_new, last = True, req.seq
            bits = (bits << ahead | 1) & _MASK if ahead < WINDOW else 1
        else:
            is_new = -ahead < WINDOW and not bits >> -ahead & 1
            bits |= 1 << -ahead if is_new else 0
        self._seen[key] = (last, bits)
        if len(self._seen) > CLIENTS_MAX:
            del self._seen[next(iter(self._seen))]
        return is_new
