# SPDX-License-Identifier: LGPL-2.1-or-later
"""``plot`` and ``critical-chain``, with data from a failover in tests/nodes/operations/test_analyze.py.

node1 lost its power, and a device fenced it. node3 led, and its clock was an hour ahead of that of node2.
"""

import json
import socket
import zlib
from base64 import b64encode
from typing import Any
from xml.etree import ElementTree

import pytest

from synod.api.replies import History, NodeInfo, UnitDependencies
from synod.base.messages import STREAM_SILENCE
from synod.host.unit_messages import stamp
from tests.api.examples import complete
from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final
from tests.paths import GOLDEN

LAST_REPLY, NEXT_REPLY = 1798844964962257, 1798844967283918
"""The outage that the client saw."""
PAGE_EVENTS = 4
LISTS = {"list-nodes": list[NodeInfo], "list-dependencies": list[UnitDependencies], "list-units": list}


class Recording:
    """Answers the queries from the recorded data."""

    def __init__(self, agent: ScriptedAgent) -> None:
        self.agent, self.offsets = agent, {"node2": 0, "node3": 3600_002_107}
        self.gaps: dict[int, str] = {}
        self.data: dict[str, list[Any]] = {}
        for key, row in map(json.loads, (GOLDEN / "analyze/failover.jsonl").read_text().splitlines()):
            self.data.setdefault(key, []).append(row)
        agent.answers(self._answer)

    def shift_clock(self, node: str, usec: int) -> None:
        self.offsets[node] += usec
        for entry in self.data[node]:
            entry.update({key: str(int(entry[key]) + usec) for key in entry if key.endswith("TIMESTAMP")})
        for event in self.data["history"]:
            event["time"] += usec if event["clock"] == node else 0

    def _answer(self, connection: socket.socket) -> None:
        method, params = self.agent.heard[-1]["method"], self.agent.heard[-1]["params"]
        reply = {"journal": self._journal, "history": self._history}.get(method)
        connection.sendall(
            reply(**params) if reply else final(data=complete(LISTS[method], self.data.get(method, [])))
        )

    def _history(self, before: list[int] | None = None, since: int = 0, **_: object) -> bytes:
        events = self.data["history"][: before[0] if before else None]
        rest = max(len(events) - PAGE_EVENTS, 0)
        warnings = [text for end, text in self.gaps.items() if since < end]
        return final(
            data=complete(
                History,
                {"events": events[rest:], "warnings": warnings, "before": [rest, 0, 0] if rest else None},
            )
        )

    def _journal(self, node: str, since: int, until: int, **_: object) -> bytes:
        if node not in self.data:
            return final(1, "no answer")
        lines = "\n".join(json.dumps(one) for one in self.data[node] if since <= stamp(one) <= until)
        data = b64encode(zlib.compress(lines.encode())).decode()
        return final(data={"data": data, "offset_usec": self.offsets[node], "error_usec": 3467})


@pytest.fixture
def recording(agent: ScriptedAgent) -> Recording:
    return Recording(agent)


def test_the_period_is_the_outage_of_the_client(recording: Recording, synodctl: Synodctl) -> None:
    data = json.loads(synodctl("plot", "--json").out)
    assert (data["begin"], data["end"]) == pytest.approx((LAST_REPLY, NEXT_REPLY), abs=50_000, rel=0)
    assert data["warnings"] == []
    lasting = [one for one in data["spans"] if one["end"] > one["begin"]]
    assert {one["state"] for one in lasting if one["node"] == "node1"} == {"unknown"}


@pytest.mark.parametrize("usec", [0, 300_000, -86400_000_000])
@pytest.mark.parametrize("node", ["node2", "node3"])
def test_clocks_change_nothing(recording: Recording, synodctl: Synodctl, node: str, usec: int) -> None:
    recording.shift_clock(node, usec)
    ran = synodctl("critical-chain")
    assert "637ms (detect) + 63ms (agree) + 300ms (fence) + 20ms (stop) + 1.333s (start) = 2.351s" in ran.out
    assert ran.out.splitlines()[-3:] == [
        "synod-address@10.77.0.150-24.service on node3 @2.232s +119ms",
        "└─web.service on node2 @1.639s +523ms",
        "  └─db.service on node3 @1.080s +520ms",
    ]


def test_the_picture_names_a_node_that_does_not_answer(recording: Recording, synodctl: Synodctl) -> None:
    del recording.data["node2"]
    ran, warning = synodctl("plot"), "Cannot read the journal of node2: no answer."
    texts = {text.text for text in ElementTree.fromstring(ran.out).findall("{*}text")}
    assert {warning, "web.service", "detect", "clock +3600.002s ± 3ms"} <= texts
    assert warning in ran.err


def test_a_gap_before_the_failover_causes_no_warning(recording: Recording, synodctl: Synodctl) -> None:
    recording.gaps = {LAST_REPLY - 86400_000_000: "An old gap.", NEXT_REPLY + 86400_000_000: "A later gap."}
    assert json.loads(synodctl("plot", "--json").out)["warnings"] == ["A later gap."]


@pytest.mark.parametrize(("cause", "is_event"), [("loss of node1", True), ("failure of db.service", False)])
def test_only_an_event_can_be_too_far_back(
    recording: Recording, synodctl: Synodctl, cause: str, is_event: bool
) -> None:
    recording.data["history"] = [recording.data["history"][-1] | {"cause": cause}]
    ran = synodctl("critical-chain")
    assert (ran.status, "too far back" in ran.err) == (0, is_event)


def test_the_journal_of_a_child_with_a_provider_is_read(recording: Recording, synodctl: Synodctl) -> None:
    recording.data["list-nodes"][1]["child"] = True
    recording.data["history"] = [one for one in recording.data["history"] if one["node"] != "node2"]
    assert "web.service on node2" in synodctl("critical-chain").out


def test_a_stream_that_came_back_does_not_begin_the_outage(recording: Recording, synodctl: Synodctl) -> None:
    for node in recording.offsets:
        _, last = (one for one in recording.data[node] if STREAM_SILENCE in one)
        recording.data[node].remove(last)
    assert "No journal says when node1 fell silent" in synodctl("critical-chain").err


@pytest.mark.parametrize("verb", ["plot", "critical-chain"])
@pytest.mark.parametrize(
    ("words", "status", "text"),
    [
        ("--since=noonish", 2, "'noonish' is not a time"),
        ("--since=now --until=yesterday", 2, "is before --since"),
        ("db --node=node9", 5, "'node9' is not a node of this cluster"),
        ("db --until=now", 5, "the history has no start of 'db.service' in that period"),
    ],
)
def test_bad_input(
    recording: Recording, synodctl: Synodctl, verb: str, words: str, status: int, text: str
) -> None:
    recording.data["history"].clear()
    ran = synodctl(verb, *words.split())
    assert (ran.status, ran.out, ran.err.count("\n")) == (status, "", 1)
    assert text in ran.err
