# SPDX-License-Identifier: LGPL-2.1-or-later
import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from synod.agent.api import units


@pytest.mark.parametrize("verb", ["start", "stop", "restart", "reload", "move", "mask"])
def test_a_change_waits_until_the_log_has_a_new_annotation(verb: str) -> None:
    steps: list[str] = []

    def step(name: str) -> Any:
        async def wait(_: object) -> None:
            steps.append(name)

        return wait

    names = SimpleNamespace(introduce=step("introduce"), await_own_reports=step("commit"))
    call = SimpleNamespace(
        user="",
        agent=SimpleNamespace(know=step("read")),
        member=SimpleNamespace(unit_names=names),
        submit=lambda _: steps.append("submit"),
    )
    asyncio.run(getattr(units, verb)(call, {"unit": "db.service"}))
    assert steps == ["introduce", "read", "commit", "submit"]
