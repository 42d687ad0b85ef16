# SPDX-License-Identifier: LGPL-2.1-or-later
"""The events, effects, entries, snapshots and messages that all log backends share (pure)."""
