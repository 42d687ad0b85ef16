# SPDX-License-Identifier: LGPL-2.1-or-later
"""Obtains proof that a lost node runs no exclusive unit, so that other nodes may take its units over.

Start reading at lease.py, and then watchdog.py. The rules are in docs/safety.md, sections 1 and 3.

- lease, watchdog: this node's lease, and synod-watchdog.service, which enforces it.
- lease_need, anchors: which nodes need a lease, and which units need none.
- forced_stop, freezing: kill or freeze the units that have not stopped shortly before the lease ends.
- pause: confirms that a pause has disarmed the watchdog; the replies to ``pause`` and ``resume``.
- failure_detector, fence: declare a node lost, and prove that it runs nothing.
- switch_off, fence_need: whether a fence device may switch a node off now, and whether anything needs that.
- lockspaces: the unattended nodes that keep a GFS2 frozen.
- two_node: which of two voters continues when they lose their connection.
- manual: ``synodctl fence``, for which the leader tries each device once.
- unresponsive: a node whose PID 1 does not answer declares itself lost.
- stop_proof: a unit counts as running until its resource is known to be free.
- stop_failure: units that fail to stop.
- busy_mounts: has the processes ended that keep a mount from stopping.
- data_proof: which proof shared data will need.
- takeover_time: the worst-case times of ``synodctl bounds``.
"""
