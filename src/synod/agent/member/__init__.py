# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent's I/O as a cluster member: log, peer streams, gossip. Start reading at runtime.py."""
