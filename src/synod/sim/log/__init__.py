# SPDX-License-Identifier: LGPL-2.1-or-later
"""The log alone in a seeded world: nodes, disks, the network, and a checker of Raft's properties."""
