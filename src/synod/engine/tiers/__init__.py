# SPDX-License-Identifier: LGPL-2.1-or-later
"""The two tiers of a cluster with more than five members (synod-scale(7)).

The voters form the *mesh*, in which all have streams to each other. Every other member is a *child*, and has
a single stream, to its *parent* in the mesh. Start reading at dispatcher.py.

- A child: attachment.py keeps a parent, choice.py ranks the candidates, and subscription.py lists the units
  whose readiness the child needs.
- A parent: children.py serves the children, lease_batches.py renews their leases, and stalls.py disconnects
  those that do not keep up.
- Both: topology.py knows the mesh, and routes.py which nodes can be reached and what they export.

synod/log/relay carries the log over the same streams.
"""
