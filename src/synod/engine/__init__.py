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

- protocol/: the events, effects, peer messages and local requests.
- context/: the state and the services that all components share.
- jobs/, units/, dependencies/: start and stop requests, local units, and dependencies across nodes.
- cluster/, fencing/: membership and leadership; leases, the watchdog and fence devices.
"""
