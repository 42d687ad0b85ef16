# SPDX-License-Identifier: LGPL-2.1-or-later
"""The log alone in a seeded world: its nodes, their disks and network, and a checker of Raft's properties."""
