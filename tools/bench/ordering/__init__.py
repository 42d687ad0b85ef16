# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-ordering``: the cost of a dependency across nodes, against plain systemd on one node."""
