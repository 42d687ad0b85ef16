# SPDX-License-Identifier: LGPL-2.1-or-later
"""Obtains proof that a lost node runs no exclusive unit, so that other nodes may take its units over.

Start reading at lease.py, and then watchdog.py, which enforces the lease. failure_detector.py declares nodes
lost, and fence.py uses fence devices. two_node.py handles a cluster of two voters, and stop_failure.py a
unit that does not stop. takeover_time.py computes the worst-case delays. The rules are in docs/safety.md,
sections 1 and 3. manual.py serves ``synodctl fence``.
"""
