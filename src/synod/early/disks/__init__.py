# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod-disks.service, which watches the devices and the file systems of the cluster's mounts on a node.

The agent cannot do this itself: its sandbox hides the devices, and a disk that hangs would block it.

- main: the loop, and the calls to the agent. engine/units/disks.py handles them.
- device: whether a block device exists, its size, and who uses it.
- data, data_evidence, storage: where services keep their data, and on what kind of storage.
- io_check: the built-in check of a mounted file system.
- keeper: reserves the disks below a unit, and reads the UUIDs of its file systems, as the agent orders.
- stack: the disks below a device, and the other devices on them.
- reservation: the steps that take a disk or give it up (pure). ioctls has their commands.
"""
