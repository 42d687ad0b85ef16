# SPDX-License-Identifier: LGPL-2.1-or-later
"""The replies to queries. These modules read a node and change nothing.

- cluster: the status, and the lists of nodes and units. Start reading here.
- units: the state of each instance of a unit, its reason, and the unit's health.
- failover: why a running unit could not fail over.
- copies: the warnings about stale data and replicated devices.
- quorum: the votes, and the losses that the quorum survives.
- pairs: what each fault does to a cluster of two machines.
- tiers: parents and children.
- measurements: the data that only the metrics need.
- event_history: keeps the events that model/events derives from the applied entries, for synod-events(7).
"""
