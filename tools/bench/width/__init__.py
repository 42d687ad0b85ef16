# SPDX-License-Identifier: LGPL-2.1-or-later
"""The cost of every feature, by the number of units. Start at rows.py."""
