# SPDX-License-Identifier: LGPL-2.1-or-later
"""Invariants that the simulator checks after every step."""
