# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates the configurations of other cluster managers to annotated units, for ``synodctl import``.

``cib`` reads Pacemaker's configuration, ``fleet`` units written for fleet, and ``keepalived`` the
keepalived.conf of each machine. All report every feature that they cannot translate. ``comparison`` finds
where the simulated result differs from the source's rules. Start reading at cib/load.py, fleet/annotate.py
or keepalived/annotate.py.
"""
