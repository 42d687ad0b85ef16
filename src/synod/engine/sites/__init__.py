# SPDX-License-Identifier: LGPL-2.1-or-later
"""A cluster as a site of the ticket registry (docs/safety.md, section 10).

On the cluster's leader; start reading at owner.py:

- owner, member, storage: run this site's Raft member of the registry, and save it in the cluster's log.
- links: heartbeats and relays between sites.
- holding: renews, releases and acquires tickets.
- confirmation: whether the site has been down, so that its manual tickets wait for the other sites.
- outages: the units of shared tickets that are not known to be up, for the health of every site.
- decisions: what becomes of an administrator's request.
- tenures: tells the users of a ticket how much of its tenure remains.

On every node:

- clients: the requests of local clients about sites and shared tickets.
- ticket_leases: this node's use of shared tickets, and its leases of them.
- deadman, agent_stop: end the units of a shared ticket before it expires, or before the agent stops.
- ticket_timing: the times that follow from a ticket's expiry.
- status: describes the sites and the shared tickets for queries.
"""
