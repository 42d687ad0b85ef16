# SPDX-License-Identifier: LGPL-2.1-or-later
"""Scores, colocation, capacity and search, shared by both front ends of the planner.

The core uses Pacemaker's terms. Only the Pacemaker front end needs the modules on actions and fencing. Start
reading at facts.py (the input) and working_set.py, then primitive.py.
"""
