# SPDX-License-Identifier: LGPL-2.1-or-later
"""Relays the log between a parent and its children, which are no members of the log (synod-scale(7)).

machine.py wraps a backend. parent.py and child.py are the two ends of a stream. stall.py detects a log that
takes no write.
"""
