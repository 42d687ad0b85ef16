# SPDX-License-Identifier: LGPL-2.1-or-later
"""The engine: all decisions of one node, as a state machine without I/O.

Synod starts and stops systemd units across the nodes of a cluster. Each node runs an *agent* (synodd), and
the agents share a replicated *log* of commands, which is not the journal. The engine's *host* is the program
that embeds it: the agent or the simulator. The host passes each event to ``Node.step()`` and executes the
effects that it returns.

All modules use these terms:

- A unit is *annotated* if it has an [X-Synod] section. The log records its *desired state*, started or
  stopped.
- An *exclusive* unit runs on a limited number of nodes, and each of them needs a *grant* from the log. A
  *per-node* unit (Instances=all) needs no grant.
- A *provider* is a unit on which another unit, its *dependent*, depends. They may run on different nodes.
- A unit's *gate* is *open* while its grant file exists, which is a start condition of the unit. "The gate"
  also means synod-gate@UNIT.service, which runs before the unit and calls the agent if that file or the
  lease file is missing.
- An *await* (synod-await@PROVIDER.service) calls the agent before a dependent starts, and waits until the
  provider is up on some node.
- A unit's *hold* (synod-hold@UNIT.service) is stopped before the unit. Its ExecStop= calls the agent, and
  waits until the dependents on all nodes are down.

Start reading at node.py. docs/glossary.md defines the other terms, and ARCHITECTURE.md follows a start, a
stop and the loss of a node through the modules.

- node: handles an event, and then reconciles until no work or no budget is left.
- components: builds the components.
- request_router, peer_router, unit_router: pass local requests, the messages of peers and the states of
  units to the components.
- administration: the commands of an administrator.
- alarms: clears this node's alarms when their causes are gone.
- locks: reconciles the descriptors of local locks with their claims in the log.
- inhibitors: ends the delays of takeovers whose inhibitors do not acknowledge in time.
- protocol/: the events, effects, peer messages and local requests.
- context/: the state and the services that all components share.
- jobs/, units/, dependencies/: the half that deals with units: start and stop requests, local units, and
  dependencies across nodes.
- floating/: the election of the node that runs a unit with AllowOverlap=yes, which needs no grant.
- cluster/, fencing/: the half that deals with nodes: membership and leadership; leases, the watchdog and
  fence devices. The two halves do not import each other.
- tiers/: carries the messages of both halves between parents and children.
- sites/: the ticket registry, and the units of shared tickets.
- status/: the replies to queries.
"""
