# SPDX-License-Identifier: LGPL-2.1-or-later
"""Synod: dependencies between systemd units across machines.

ARCHITECTURE.md describes the packages. Start reading at engine/node.py, which makes a node's decisions, or
at agent/daemon.py, which runs it.
"""

__version__ = "0.2.0"
