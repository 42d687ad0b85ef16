# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates the configurations of other cluster managers to annotated units, for ``synodctl import``.

``cib`` reads Pacemaker's configuration, and ``fleet`` reads units written for fleet. Both report every
feature that they cannot translate. Start reading at cib/load.py or fleet/annotate.py.
"""
