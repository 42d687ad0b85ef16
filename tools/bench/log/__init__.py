# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-log``: throughput, latency and failover time of the embedded log and of etcd."""
