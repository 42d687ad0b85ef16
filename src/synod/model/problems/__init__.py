# SPDX-License-Identifier: LGPL-2.1-or-later
"""Alarms and unit failures in the replicated state, and how they are cleared."""
