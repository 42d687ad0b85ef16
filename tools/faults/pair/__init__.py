# SPDX-License-Identifier: LGPL-2.1-or-later
"""Plays the table of synod-quorum(7) on two machines.

- trial: the faults, on any ``Pair``. Start reading here. The scenarios play them in the simulator.
- verdict: compares what a trial has seen with the table.
- testbed: a ``Pair`` of real nodes for each row.
"""
