# SPDX-License-Identifier: LGPL-2.1-or-later
"""State and services that all components of a node share. Start reading at view.py.

- view: the state that all components read.
- outbox: the effects of a step, and the units that still need reconciling.
- timers: when each component has work next.
- budget: how many of those units one step reconciles.
- defects: the units that are set aside, because their handling has raised an exception.
- row_index: the units that a component has to look at, without a scan of all units.
- job_tracker: this node's requests to PID 1.
- stops: the one way to stop a unit.
- lease_state: the state of this node's lease, as other components read it.
- proposals: the commands that are not committed yet.
- rights: which nodes may propose each command.
- saved_state: the records for the next agent, in /run/synod/state.
- histogram: counts the durations of commits, for the metrics.
"""
