# SPDX-License-Identifier: LGPL-2.1-or-later
from types import SimpleNamespace
from typing import Any

import pytest

from synod.agent.history import requests
from synod.api import methods
from synod.api.parameters import MoveParams


@pytest.mark.parametrize(("is_forced", "text"), [(False, "move db a"), (True, "move db a --force")])
def test_the_record_says_whether_a_request_was_forced(
    monkeypatch: pytest.MonkeyPatch, text: str, *, is_forced: bool
) -> None:
    texts: list[str] = []
    monkeypatch.setattr(requests, "_commit", lambda _member, _client, command: command.text)
    member: Any = SimpleNamespace(membership=SimpleNamespace(node="a"), run_until_stopped=texts.append)
    client: Any = SimpleNamespace(failure="")
    params = MoveParams(unit="db", node="a", force=is_forced)
    requests.record(member, client, "alice", methods.MOVE, params)
    assert texts == [text]
