# SPDX-License-Identifier: LGPL-2.1-or-later
"""Long runs of the simulator."""
