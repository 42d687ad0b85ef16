# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads Pacemaker's cluster information base (CIB).

``parse`` reads the configuration section, ``status`` replays the status section, ``scheduler`` computes
Pacemaker's placement, and ``translate`` produces drop-ins and commands. ``forecast`` runs the scheduler
for the check of a translation. The reference is the behaviour of Pacemaker 3.0.2, and the modules name the
source files of that version. Start reading at load.py.
"""
