# SPDX-License-Identifier: LGPL-2.1-or-later
"""Grants for annotated units: the planner that the leader runs. Start reading at plan.py."""
