# SPDX-License-Identifier: LGPL-2.1-or-later
"""The timeouts and size limits of the etcd backend, each with its reason."""

from typing import Final

from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec

POLL_USEC: Final = Usec(500 * USEC_PER_MSEC)
"""Interval between polls of etcd while no caller waits; a loss of the quorum shows after two polls."""

MARK_USEC: Final = Usec(500 * USEC_PER_MSEC)
"""How long a leader may confirm requests after it began to write its key.

Leadership costs one write in this time. The value is not configurable, because a successor relies on all
nodes using the same value.
"""

DRIFT_PERCENT: Final = 1
"""The largest assumed difference between the rates of two clocks."""

LEASE_SEC: Final = 2
"""The TTL of the leader key's etcd lease: the minimum that etcd grants by default."""

VACANCY_USEC: Final = Usec(2 * USEC_PER_SEC)
"""The time that etcd may need to elect its own leader, if that was lost as well.

This is twice ``--election-timeout``, whose default is 1 s. No node can gain or lose leadership before that.
"""

DETACHED_USEC: Final = Usec(2 * USEC_PER_SEC)
"""How long a child looks for another parent before it reads etcd itself.

An ordinary failover takes less. After the loss of the whole mesh, enough of the default lease remains to
elect a child and to attach to it.
"""

RETRY_USEC: Final = Usec(100 * USEC_PER_MSEC)
"""The interval between retries of a failed request.

It is short because leases keep expiring while etcd elects its leader. Retries are cheap, because a member
without a leader refuses them from memory.
"""

POLL_TIMEOUT_USEC: Final = Usec(500 * USEC_PER_MSEC)
"""Timeout of a poll: the next member of etcd is then tried, before a leader has to resign."""

TIMEOUT_USEC: Final = Usec(5 * USEC_PER_SEC)
"""The timeout of all other requests. It allows for an election in etcd and a slow disk."""

COMPLAINT_USEC: Final = Usec(5 * USEC_PER_SEC)
"""How long a refusal by etcd is shown. Refused requests are repeated sooner, so a lasting cause stays."""

HISTORY_USEC: Final = Usec(300 * USEC_PER_SEC)
"""How much of etcd's history is kept, as in Kubernetes. By default, etcd never compacts its history."""

PAGE_PAIRS_MAX: Final = 32
"""The most keys in a page of a range read. A value may have a megabyte, but usually has a few hundred bytes.
"""

PART_BYTES_MAX: Final = 512 << 10
"""The size of a snapshot part. By default, etcd accepts 1.5 MiB in a request."""

VALUE_BYTES_MAX: Final = (1 << 20) + (64 << 10)
"""The largest value that is read: the largest payload or a full batch, plus encoding overhead."""
