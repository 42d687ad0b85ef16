# SPDX-License-Identifier: LGPL-2.1-or-later
"""Adds a virtual IP address to this node and removes it: the program of synod-address@.service(8).

    synod-address start ADDRESS-PREFIXLEN      add it unless another host has it, and announce it
    synod-address announce ADDRESS-PREFIXLEN   announce it to the neighbours again
    synod-address stop ADDRESS-PREFIXLEN       remove it, if start has added it
    synod-address status ADDRESS-PREFIXLEN     print its interface; exit with 3 if it is not on this node

This program chooses the interface and checks that the address is free; the cluster chooses the node. A file
in /run records that the unit has added the address, or has adopted it from Pacemaker (records.py). stop then
removes it wherever it is, and fails unless the kernel shows it on no interface. Any other address, such as
the node's own, is never changed. An added address also has a mark in the kernel (IFA_PROTO, Linux 5.18). The
agent makes its own check after a stop (presence.py).

Under systemd, start repeats its announcement and then executes libexec/synod-stub, for which the monitor
watches the address. After a change of the address or its link, the stub executes this program again. It then
adds a lost address again, puts it behind the node's own address, or takes it off an interface that has lost
its configuration. If the address or its link stays unusable, it reports a failed health check to the agent,
or outside a cluster exits with 1.

A start should take little longer than the probe, so only built-in modules are imported. The program builds
the kernel's messages and the packets itself: rtnetlink(7), packet(7), ARP (RFC 826, RFC 5227) and neighbour
discovery (RFC 4861, RFC 4862).

Exit status: 1 the address is in use or the kernel refuses, 2 wrong usage, 4 not privileged, 6 no suitable
interface.

SYNOD_INTERFACE names the interface. SYNOD_PROBE_MSEC is how long to wait for a reply from another host that
has the address; 0 disables the probe. SYNOD_LINK_TIMEOUT_SEC is how long the address may be unusable.
SYNOD_ANNOUNCE_SEC is the interval of further announcements.
"""

IN_USE = "is already in use on the network"
"""In the status of a start whose probe was answered. The health looks for it (engine/units/outages.py)."""
