# SPDX-License-Identifier: LGPL-2.1-or-later
"""Scores, colocation, capacity and search, shared by both front ends of the planner."""
