# SPDX-License-Identifier: LGPL-2.1-or-later
"""The two tiers of a cluster with more than five members (synod-scale(7)).

The voters form the *mesh*, in which all have streams to each other. Every other member is a *child*, and has
a single stream, to its *parent* in the mesh. Start reading at dispatcher.py.

- dispatcher: connects the other modules.
- topology, routes: which nodes form the mesh; which nodes are reached through which parent.
- attachment, choice, subscription: a child keeps a working parent, ranks the candidates, and lists the units
  whose readiness it needs.
- children, lease_batches, stalls: a parent sends its children routes and readiness, renews their leases, and
  disconnects those that do not keep up with the log.

synod/log/relay carries the log over the same streams.
"""
