# SPDX-License-Identifier: LGPL-2.1-or-later
"""One node as a pure state machine. Start reading at node.py."""
