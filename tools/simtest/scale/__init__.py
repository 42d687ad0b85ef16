# SPDX-License-Identifier: LGPL-2.1-or-later
"""A cluster of hundreds of nodes in the simulator. ``make soak-scale`` runs scenario.py, and times it."""
