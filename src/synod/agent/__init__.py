# SPDX-License-Identifier: LGPL-2.1-or-later
"""synodd: one asyncio loop around engine.node.Node. Start reading at daemon.py."""
