# SPDX-License-Identifier: LGPL-2.1-or-later
"""Faults that need a kernel of their own: a node in a QEMU guest hangs, or is paused."""
