# SPDX-License-Identifier: LGPL-2.1-or-later
"""The demo's scenarios, in the order in which they run."""

from collections.abc import Callable

from demo import failures, jobs
from demo.session import Session

SCENARIOS: tuple[tuple[str, Callable[[Session], None]], ...] = (
    ("systemctl start web on node3: db starts first on node1, then web on node2", jobs.start_elsewhere),
    ("An HTTP request is answered with data from PostgreSQL", jobs.answer_with_data),
    ("systemctl stop of db on node1: web stops before it", jobs.stop_provider),
    ("A provider that fails: the start of web is refused with the reason", jobs.refuse_with_reason),
    ("The agent and the leader are killed with -9: no unit is touched, the next start works",
     failures.kill_agents),
    ("node2 loses its power: web and its address answer from node3", failures.lose_power),
    ("node2 comes back: no second copy, nothing is moved", failures.come_back),
    ("poweroff of node1: web stops first", jobs.power_off),
)
