# SPDX-License-Identifier: LGPL-2.1-or-later
"""State and services that all components of a node share. Start reading at view.py.

outbox.py collects the effects of a step, job_tracker.py tracks this node's systemd jobs, and proposals.py
tracks commands until they are committed. lease_state.py and saved_state.py hold the state of the lease and
the records for the next agent.
"""
