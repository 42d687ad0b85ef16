# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the examples and a waiting ``synodctl lock`` make of the service's replies."""

import asyncio
import os
import subprocess
import sys
from typing import Any

import pytest

from synod.bus.callers import Call
from synod.bus.declarations import method
from synod.bus.service import Interface
from synod.cli.verbs.lock import wait_reason
from synod.model.locks import name_problem
from synod.net.group_frames import group_name_problem
from tests.bus.conftest import Serve
from tests.paths import ROOT


class Claims(Interface):
    NAME = "org.synod1.Locks"

    @method("", "a(ssbbtuus) claims")
    async def list_locks(self, call: Call) -> list[list[Any]]:
        claims = (("x", "a", 1), ("x", "b", 2), ("y", "a", 3), ("y", "b", 0))
        return [[name, node, True, False, token, 0, 7, ""] for name, node, token in claims]


class Nodes(Interface):
    NAME = "org.synod1.Manager"

    @method("", "a(ssso) nodes")
    async def list_nodes(self, call: Call) -> list[list[Any]]:
        return [["a", "online", "voter", "/a"], ["b", "lost", "voter", "/b"]]


async def test_a_waiter_learns_who_holds_the_lock(serve: Serve) -> None:
    client = await serve(Claims, Nodes)
    assert [await wait_reason(client, name) for name in "xyz"] == [
        "it is held on 'b', whose state is lost; see: synodctl status",
        "PID 7 on 'a' holds it",
        "",
    ]


@pytest.mark.parametrize("name", ["worker", "counter"])
async def test_a_refused_example_prints_one_line(serve: Serve, address: str, name: str) -> None:
    await serve()
    ran = await asyncio.to_thread(
        lambda: subprocess.run(
            [sys.executable, ROOT / f"examples/{name}/{name}.py"],
            capture_output=True,
            text=True,
            timeout=60,
            env=os.environ | {"DBUS_SYSTEM_BUS_ADDRESS": address, "PYTHONPATH": str(ROOT / "src")},
            check=False,
        )
    )
    (line,) = ran.stderr.splitlines()
    assert (ran.returncode, line.partition(":")[0]) == (1, name)


def test_groups_and_locks_have_the_same_names() -> None:
    for name in ("", "shop/news", "/x", "a_.:@-", "a b", "x" * 128, "x" * 129):
        assert bool(group_name_problem(name)) == bool(name_problem(name))
