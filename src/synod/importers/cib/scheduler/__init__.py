# SPDX-License-Identifier: LGPL-2.1-or-later
"""The planner's front end for Pacemaker configurations; only ``synodctl import cib`` uses it.

It adds groups, clones, bundles, promotion and remote nodes to the core, and computes ordered actions. Start
reading at schedule.py.
"""
