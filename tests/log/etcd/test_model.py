# SPDX-License-Identifier: LGPL-2.1-or-later
"""The model of etcd gives the same replies as a real etcd."""

from pathlib import Path
from typing import Any

from synod.log.etcd import requests
from synod.log.etcd.requests import (
    COMPACTION,
    GRANT,
    KEEP_ALIVE,
    TXN,
    compaction,
    delete,
    grant,
    is_created_at,
    is_older,
    keep_alive,
    nested,
    put,
    put_again,
    read,
    txn,
    watch,
)
from synod.log.protocol.events import Outcome
from tests.log.etcd.model import Etcd
from tests.log.etcd.servers import Servers, running

LEASE = object()
"""Stands for the id of the last lease."""

SCRIPT: list[tuple[str, Any]] = [
    (TXN, txn(read("a"))),
    (TXN, txn(put("a", b"1"), put("c"), read("a", "z"))),
    (TXN, txn(put("b", b"2"), when=(is_created_at("b", 0),), otherwise=(read("b"),))),
    (TXN, txn(put("b", b"3"), when=(is_created_at("b", 0),), otherwise=(read("b"),))),
    (TXN, txn(put_again("b", b"4"), read("a", "c"), when=(is_created_at("b", 3),))),
    (TXN, txn(read("a", "z", limit=2))),
    (TXN, txn(read("a", "z", revision=2))),
    (TXN, txn(read("a", "z", revision=99))),
    (TXN, txn(put("a"), put("a"))),
    (TXN, txn(put_again("none", b""))),
    (TXN, txn(delete("a", "b"), when=(is_older("a", "b", 1),))),
    (TXN, txn(put("d"), nested(txn(delete("a", "b"), when=(is_older("a", "b", 2),))))),
    (TXN, txn(read("a", "z"), when=(is_older("x", "y", 0),))),
    (TXN, txn(delete("none"))),
    (COMPACTION, compaction(4)),
    (COMPACTION, compaction(4)),
    (COMPACTION, compaction(99)),
    (TXN, txn(read("a", "z", revision=3))),
    (TXN, txn(read("a", "z", revision=4))),
    (GRANT, grant(1)),
    (KEEP_ALIVE, LEASE),
    (KEEP_ALIVE, keep_alive(7)),
    (TXN, (LEASE, "e")),
    (TXN, txn(put("f", lease=7))),
    (TXN, txn(put_again("e", b"5"), read("e"))),
    (TXN, txn(nested(txn(put("g", b"1"), when=(is_created_at("h", 0),), otherwise=(put("g"),))), put("h"))),
]
WHEN_FULL: list[tuple[str, Any]] = [
    (TXN, txn(put("a"))),
    (TXN, txn(put("a"), when=(is_created_at("a", 1),), otherwise=(read("a"),))),
    (TXN, txn(delete("a"), read("a", "z"))),
    (GRANT, grant(1)),
    (KEEP_ALIVE, keep_alive(7)),
]


HIDDEN = ("header", "ID", "lease", "code", "error")
"""Drawn by chance, or not said by the model."""


def plain(answer: Any) -> Any:
    if isinstance(answer, list):
        return [plain(one) for one in answer]
    if not isinstance(answer, dict):
        return answer
    return {key: plain(value) for key, value in answer.items() if key not in HIDDEN}


def with_lease(question: Any, lease: str) -> Any:
    """Fill in what only the answers have told."""
    if question is LEASE:
        return keep_alive(int(lease))
    return txn(put(question[1], b"x", lease=int(lease))) if isinstance(question, tuple) else question


def test_they_agree_word_by_word(etcd: Servers) -> None:
    model, leases = Etcd(), ["", ""]
    for path, question in SCRIPT:
        real = etcd.ask(path, with_lease(question, leases[0]))
        outcome, said = model.ask(path, with_lease(question, leases[1]))
        assert ("error" not in real) is (outcome is Outcome.DONE), (question, real)
        assert plain(said) == plain(real), question
        assert said.get("header", {}).get("revision") == real.get("header", {}).get("revision"), question
        if path == GRANT:
            leases = [real["ID"], said["ID"]]
    everything = watch("a", "z", model.compacted)
    told = [
        event
        for body in model.see(everything["create_request"], model.compacted - 1)
        for event in body["events"]
    ]
    assert told
    assert plain(told) == plain(etcd.watch(everything, len(told)))


def test_they_agree_on_what_a_full_etcd_still_does(tmp_path: Path) -> None:
    model, first = Etcd(), txn(put("a"), put("b"))
    with running(tmp_path, 1) as etcd:
        model.ask(TXN, first)
        etcd.ask(TXN, first)
        model.is_full = True
        etcd.ask("maintenance/alarm", {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": "1"})
        for path, question in WHEN_FULL:
            real, (_, said) = etcd.ask(path, question), model.ask(path, question)
            assert (plain(said), said.get("code")) == (plain(real), real.get("code")), question


def test_every_question_is_in_the_script() -> None:
    used = {path for path, _ in SCRIPT} | {requests.WATCH}
    assert used == {value for name, value in vars(requests).items() if name.isupper()}
