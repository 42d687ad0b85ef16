# SPDX-License-Identifier: LGPL-2.1-or-later
"""Disposable clusters of real systemd nodes on a single machine, for ``synodctl lab``, tests and the demo.

Start reading at cluster.py: its class Lab is the interface. machine.py, network.py, cgroup.py and rootfs.py
each provide a part of a node, and fence.py is a simulated power switch. A machine is a container
(container.py) or has its own kernel (kernel.py). Everything here requires root.
"""
