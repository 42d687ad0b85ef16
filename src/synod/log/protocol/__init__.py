# SPDX-License-Identifier: LGPL-2.1-or-later
"""The events, effects, entries, snapshots and messages that all log backends share (pure).

The *host* is the code that drives a backend: it passes in events and executes the effects. Start reading at
interface.py, then events.py and effects.py.
"""
