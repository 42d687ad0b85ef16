# SPDX-License-Identifier: LGPL-2.1-or-later
"""The ordered log as a stand-alone asyncio API, for ``make faults-log`` and the log's contract tests.

It runs the same Raft, etcd backend, write-ahead log and streams as the agent, and so it tests those. It does
not test the agent's executor: there, ``engine.Node`` steps the log. No package contains this code.

- ordered: the API and its guarantees. Start reading here.
- driver: implements the API on either backend.
- embedded, etcd: execute the effects of Raft, and of the etcd backend.
- batch: packs several proposals into one entry.
- history: the committed entries, for the readers of the log.
"""
