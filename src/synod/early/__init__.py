# SPDX-License-Identifier: LGPL-2.1-or-later
"""The programs that PID 1 waits for, and the code that they share with the rest of Synod.

The stubs in generators/ and libexec/ run generator/, address/, wait, mount_proof and lock_holders.
in_use has the records that only the proof of a stop removes; the other mount_* modules serve that proof.
unit_names, unit_syntax, unit_search and specifiers are the only reader of unit files. gating and paths hold
the facts on which the generator and the agent must agree. notify and agent_call talk to PID 1 and the agent.
programs explains why a command cannot be executed. system_calls has the calls that some interpreters lack.
Every program of Synod begins with standard_streams. disks/ is a service that stays resident, and small.
state_paths tells it and the agent which paths may hold data.

Importing re, typing or dataclasses would take longer than the work of most of these programs. So a contract
in pyproject.toml allows only modules that are written in C, and lists the exceptions.
"""
