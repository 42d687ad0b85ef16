# SPDX-License-Identifier: LGPL-2.1-or-later
"""How long the log waits for etcd, and how much it asks for at once: each number with its reason."""

from typing import Final

from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec

POLL_USEC: Final = Usec(500 * USEC_PER_MSEC)
"""Interval between polls of etcd while no caller waits; a loss of the quorum shows after two polls."""

MARK_USEC: Final = Usec(500 * USEC_PER_MSEC)
"""How long a leader may keep confirming after it began to write its key, so leadership costs one write in
this time. It is the same on all nodes, whatever their settings, because successors rely on it.
"""

DRIFT_PERCENT: Final = 1
"""By how much clocks may differ in speed."""

LEASE_SEC: Final = 2
"""Life of a leader's key that is not kept alive: the least that etcd grants by default."""

VACANCY_USEC: Final = Usec(2 * USEC_PER_SEC)
"""The time that etcd may need to elect its own leader, if that was lost as well: twice
``--election-timeout``, whose default is 1 s. No node can gain or lose leadership before that.
"""

RETRY_USEC: Final = Usec(100 * USEC_PER_MSEC)
"""Between two attempts at what etcd did not answer. A member without a leader refuses them from memory; and
leases are running out while etcd elects one.
"""

POLL_TIMEOUT_USEC: Final = Usec(500 * USEC_PER_MSEC)
"""Timeout of a poll: the next member of etcd is then tried, before a leader has to resign."""

TIMEOUT_USEC: Final = Usec(5 * USEC_PER_SEC)
"""How long everything else is waited for: an election of etcd's and a slow disk fit in."""

HISTORY_USEC: Final = Usec(300 * USEC_PER_SEC)
"""How much of etcd's history is kept, as by the API server of Kubernetes: etcd itself forgets nothing."""

PAGE_PAIRS_MAX: Final = 32
"""Pairs in one answer to a range; each may have a megabyte, and has a few hundred bytes."""

PART_BYTES_MAX: Final = 512 << 10
"""One piece of a snapshot; etcd takes 1.5 MiB in one request unless told otherwise."""

VALUE_BYTES_MAX: Final = (1 << 20) + (64 << 10)
"""Largest value that is read: one payload of the largest size, or a full batch, with what goes around it."""
