# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-footprint``: the memory of a node, and the work that a change costs it.

figures.py lists the measures and their peers. Each of the other modules measures one subject.
"""
