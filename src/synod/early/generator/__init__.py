# SPDX-License-Identifier: LGPL-2.1-or-later
"""Writes a drop-in for each unit that has an [X-Synod] section; see synod-generator(8).

The generator runs before any unit is loaded, at early boot and at every daemon-reload, without a bus, a
network or /var. PID 1 waits for it, so it must be fast. It reads each file once, and parses only the files
of units that it may have to gate. Start reading at plan.py.

It fails closed: a unit whose files contain the header is gated even if they cannot be parsed. It writes
nothing until this node is a member of a cluster.

A socket or path unit is placed with its service only by ColocateWith=, because many packages ship unused
sockets.

Generators run side by side, so the output of another generator cannot be read. Where it matters, this
program runs the generators for /etc/fstab and for Quadlet files once more, into a directory of its own.

Argument 1 is the output directory. SYNOD_ROOT is prepended to every path that is read. The output is:

    UNIT.d/zzzz-synod.conf   the drop-in; it sorts last, so that no other drop-in can reset its conditions
    synod-units              annotated units and templates, one per line; shows that the generator has run
    synod-overrides          Plan.early as a Python literal, for the stub; written only if it is not empty
    synod-parts              "PART UNIT..." for each part of exclusive units; written only if there are any
    synod-problems           errors as "FILE:LINE: UNIT: reason"; written only if there are any
    synod-preview/           the output of the other generators; systemd does not read it

Argument 2, the early directory, gets the files that override the output of systemd-fstab-generator, and
UNIT.d/zzzz-synod-fallback.conf until the agent has written that file below /etc.
"""
