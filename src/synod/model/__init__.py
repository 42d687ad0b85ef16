# SPDX-License-Identifier: LGPL-2.1-or-later
"""The replicated state of a cluster, and the commands that change it. Nothing here does I/O.

Start reading at commands.py (the log entries) and rows.py (the data), then state.py, which applies an entry.
spec.py has a unit's parsed annotation, and unit_state.py its local state in systemd's terms.
"""
