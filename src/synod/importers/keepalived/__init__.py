# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates the VRRP part of keepalived's configuration to annotated units.

syntax.py reads a machine's files, routers.py interprets them, and annotate.py merges the machines and writes
the units. Source: keepalived.conf(5), and the configuration dump of keepalived 2.2.7 where the two differ.
"""
