# SPDX-License-Identifier: LGPL-2.1-or-later
"""SWIM with the Lifeguard extensions: detects unresponsive members, and disseminates node attributes.

The result is only a suspicion; the log decides whether a node is lost. SWIM's membership updates are called
``Rumour`` in the code, and a node that suspects a member is an *accuser*. Start reading at machine.py.
timing.py cites the two papers.
"""
