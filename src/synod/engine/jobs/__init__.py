# SPDX-License-Identifier: LGPL-2.1-or-later
"""Turns the jobs of systemctl and the commands of synodctl into desired state, and replies to them.

PID 1 does not pass jobs to the agent. Instead, helper units call the agent and wait for its reply: a *gate*
before a unit starts, an *await* for a provider, and a *hold* before a unit stops. This package decides
whether such a call comes from a user, and so changes the desired state, or is a side effect of the cluster's
own actions. A *user* need not be a person: a start by a timer or a socket is a user's start too. Start
reading at start.py, then stop.py.

- start, request_state, waiters: the requests of gates, awaits, ``synodctl start`` and ``stop``, and their
  replies.
- desired_state: whether a request changes the desired state, and when to propose the change.
- triggers: which starts a timer may have requested.
- intents: the stops that users may have meant, until the log has them.
- stop, stop_inactive: stop jobs of a running unit, and of an inactive unit whose start is pending.
- cancel, restart: jobs that are canceled or replaced.
- wait: ``--wait`` of starts and stops.
- move: the replies to ``synodctl move`` and ``drain``.
- rolling: ``synodctl restart --rolling``.
- resume, stale_awaits: requests that are repeated to a new agent; awaits whose start has ended.
- failed_helpers: resets the gates and awaits that have failed.
- prefetch: plans a start and loads its providers while PID 1 spawns the gate.

docs/safety.md, section 6, has the rules, and docs/glossary.md the terms.
"""
