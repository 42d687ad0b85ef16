# SPDX-License-Identifier: LGPL-2.1-or-later
"""Dependencies between units that may run on different nodes.

A *dependent* is a unit that depends on another unit, its *provider*. PID 1 orders only the jobs of its own
node, so this package orders starts and stops across nodes. Start reading at readiness.py.

- readiness.py records which units are up on which nodes. publisher.py reports this node's units.
- start_check.py decides whether a unit may start. It uses conflicts.py and eligibility.py, and recheck.py
  repeats the check for units that wait.
- stop_barrier.py delays a provider's stop until its dependents are down. graph.py finds those dependents.
- stop_cause.py decides whether a user, the cluster or a provider has stopped a unit.
- mirrors.py maintains the local targets that represent providers. mirror_stops.py records their stops.
- remote_jobs.py restarts and reloads units on other nodes. restart_deps.py starts the providers that the
  dependents of a restarted unit need.

docs/safety.md, section 5, has the rules, and docs/glossary.md the terms.
"""
