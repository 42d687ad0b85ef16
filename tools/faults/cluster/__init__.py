# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make faults``: recorded faults on a cluster of real nodes."""
