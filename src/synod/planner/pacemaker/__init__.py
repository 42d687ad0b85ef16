# SPDX-License-Identifier: LGPL-2.1-or-later
"""The planner's front end for Pacemaker configurations; only ``synodctl import cib`` uses it."""
