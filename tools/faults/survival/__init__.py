# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make faults-survival``: which faults a cluster with the default settings survives."""
