# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fencing through a shared disk (synod-fence-disk(8); docs/safety.md, 3.20). Start reading at method.py.

service.py is synod-fence-disk.service, which does all I/O on the disks, by sbd.py or scsi.py. agents.py has
the fence agents, which pass their input to that service, so that no fence agent needs raw access to disks.
watcher.py decides when watchdog.py pings /dev/watchdog.
"""
