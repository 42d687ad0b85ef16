# SPDX-License-Identifier: LGPL-2.1-or-later
"""Dependencies between units that may run on different nodes.

A *dependent* is a unit that depends on another unit, its *provider*. PID 1 orders only the jobs of its own
node, so this package orders starts and stops across nodes. Start reading at readiness.py.

- readiness, publisher: which units are up on which nodes; announces this node's units.
- start_check, conflicts, eligibility: whether a unit may start now, and if not, why.
- recheck: repeats that check for the units that wait.
- stop_barrier, graph: delays a provider's stop until its dependents are down; finds those dependents.
- stop_cause: whether a user, the cluster or a provider has stopped a unit.
- mirrors, mirror_stops: the local targets that represent providers; the record of their stops.
- remote_jobs, health_waits: restarts and reloads units on other nodes; judges the health after a restart.
- provider_starts: has the providers started for which a unit waits in vain.
- restart_deps: starts the providers that the dependents of a restarted unit need.

docs/safety.md, section 5, has the rules, and docs/glossary.md the terms.
"""
