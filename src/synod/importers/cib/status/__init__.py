# SPDX-License-Identifier: LGPL-2.1-or-later
"""Replays a CIB's status section to find where each resource runs and which operations have failed.

Start reading at replay.py.
"""
