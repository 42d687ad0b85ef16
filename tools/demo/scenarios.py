# SPDX-License-Identifier: LGPL-2.1-or-later
"""The demo's scenarios, in the order in which they run."""

from collections.abc import Callable

from demo import failures, jobs
from demo.session import Session

SCENARIOS: tuple[tuple[str, Callable[[Session], None]], ...] = (
    ("systemctl start web on node3: db starts on node1, then web starts on node2", jobs.start_elsewhere),
    ("web answers an HTTP request with data from db", jobs.answer_with_data),
    ("systemctl stop db on node1: web stops first, on node2", jobs.stop_provider),
    ("db cannot start: the start of web fails, and its journal has the reason", jobs.refuse_with_reason),
    ("web hangs while it is active: its health check fails, and the cluster restarts it", failures.hang),
    (
        "Two Synod agents, including the leader, are killed with SIGKILL: the units keep running",
        failures.kill_agents,
    ),
    ("node2 loses power: web and its IP address fail over to node3", failures.lose_power),
    ("node2 boots again: web stays on node3, and no second instance starts", failures.come_back),
    ("synodctl move web: web and its IP address move back to node2, in order", jobs.move_group),
    ("systemctl poweroff on node1: web stops on node2 before db stops", jobs.power_off),
)
