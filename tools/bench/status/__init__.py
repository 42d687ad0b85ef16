# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-status``: the time of the commands that show a cluster."""
