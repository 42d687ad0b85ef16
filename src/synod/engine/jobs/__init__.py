# SPDX-License-Identifier: LGPL-2.1-or-later
"""Turns the jobs of systemctl and the commands of synodctl into desired state, and replies to them.

PID 1 does not pass jobs to the agent. Instead, helper units call the agent and wait for its reply: a *gate*
before a unit starts, an *await* for a provider, and a *hold* before a unit stops. This package decides
whether such a call comes from a user, and so changes the desired state, or is a side effect of the cluster's
own actions. A *user* need not be a person: a start by a timer or a socket is a user's start too. Start
reading at start.py, then stop.py.

- start.py handles gates, awaits, and ``synodctl start`` and ``stop``. request_state.py and waiters.py store
  these requests, desired_state.py proposes their log entries, and wait.py implements ``--wait``.
- stop.py handles holds. stop_inactive.py detects the stop of a unit that is not running.
- cancel.py and restart.py follow jobs that are canceled or replaced.
- resume.py and stale_awaits.py recognize calls that are not new requests.
- move.py replies to ``synodctl move`` and ``drain``.
- prefetch.py shortens the time that a start takes.

docs/safety.md, section 6, has the rules, and docs/glossary.md the terms.
"""
