# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod-monitor.service(8): the one process of a node that watches its addresses, checks and OCF resources.

The main process of each such unit is a *stub*, libexec/synod-stub, which connects to the monitor and runs
commands for it. Start reading at stub.py, which has their protocol. main.py accepts the connections.
health.py and ocf.py serve one unit each in a thread, and addresses.py serves all addresses.

The monitor keeps nothing that its successor would need, and neither a start nor a stop depends on it
(docs/decisions/monitor.md). It imports neither asyncio nor a library, to stay small.
"""
