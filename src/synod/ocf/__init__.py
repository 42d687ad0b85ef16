# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod-ocf@.service(8): runs an OCF resource agent as a unit.

Start reading at machine.py, which decides the order of the actions. runner.py executes them, saved.py has
their environment, and main.py is the program. peers.py and agent_link.py connect the instances of a
clone, and requests.py has the commands of the role's unit. metadata.py belongs to ``synodctl verify``.
link.py outlasts restarts of a daemon. drbd/ is a program of its own, which DRBD and the runner call.

Each start has a process of its own, which stays for a resource with roles or notifications, so the runner
imports neither asyncio nor a library. synod.monitor takes over the other resources.
Source: OCF Resource Agent API 1.1.
"""
