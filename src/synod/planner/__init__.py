# SPDX-License-Identifier: LGPL-2.1-or-later
"""Placement: pure functions from the replicated state to a plan."""
