# SPDX-License-Identifier: LGPL-2.1-or-later
"""Records the clients' histories so that they survive a kill, and checks the histories of a run.

A call is written before it is made, with an unknown outcome, and again when it is answered. The file is on a
disk of this machine, which a simulated power loss does not affect.
"""

import json
import os
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from simtest.core import history
from simtest.core.history import Call, Operation, Value, specify
from simtest.core.linearizability import UndecidedError, check
from synod.loop.clock import now


class HistoryWriter:
    """Writes one file; times are microseconds of CLOCK_BOOTTIME, which all nodes share."""

    def __init__(self, path: Path) -> None:
        self._file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)

    def begin(self, client: str, key: str, call: Call) -> Operation:
        """Note a call that is about to be made."""
        operation = Operation(client=client, key=key, call=call, begun=now())
        self._put(operation)
        return operation

    def end(self, operation: Operation, answer: Value) -> None:
        """Note its answer."""
        self._put(replace(operation, ended=now(), answer=answer))

    def fail(self, operation: Operation) -> None:
        """Note that it had no effect and never will have one."""
        self._line(json.dumps({"client": operation.client, "failed": True}) + "\n")

    def _put(self, operation: Operation) -> None:
        for line in history.write([operation]):
            self._line(line)

    def _line(self, line: str) -> None:
        os.write(self._file, line.encode())


def collect(lines: Iterable[str]) -> list[Operation]:
    """Return the operations of files of a HistoryWriter; each call has a client's name of its own."""
    operations: dict[str, Operation] = {}
    for line in lines:
        if not line.endswith("\n"):
            continue  # its writer was killed
        item = json.loads(line)
        if "failed" in item:
            del operations[item["client"]]
        else:
            operations[item["client"]] = next(history.read([line]))
    return sorted(operations.values(), key=lambda operation: operation.begun)


@dataclass(frozen=True, slots=True, kw_only=True)
class Sum:
    """What the log comes to on one node, once everybody rests."""

    digest: str
    """Of all entries since the beginning."""
    answers: Mapping[str, Value]
    """What the writes of this run were answered when they were applied, by client."""


def faults(operations: Iterable[Operation], sums: Mapping[str, Sum]) -> Iterator[str]:
    """Yield what ought not to be."""
    operations = list(operations)
    if len({item.digest for item in sums.values()}) != 1:
        yield f"the nodes do not agree on the log: {', '.join(sums)}"
    for node, item in sums.items():
        lost = [
            one
            for one in operations
            if one.call != ("read",)
            and one.ended is not None
            and (one.client not in item.answers or item.answers[one.client] != one.answer)
        ]
        if lost:
            yield f"{node} lacks {len(lost)} acknowledged writes, the first is {lost[0]}"
    try:
        refusal = check(operations, specify, None)
    except UndecidedError as error:
        yield f"the histories were not checked: {error}"
    else:
        if refusal is not None:
            yield str(refusal)


def dump(operations: Iterable[Operation], sums: Mapping[str, Sum]) -> Iterator[str]:
    """Yield the lines of what is kept of a bad run: the history, and the sums behind it."""
    yield from history.write(operations)
    for node, item in sums.items():
        yield json.dumps({"node": node, **asdict(item)}) + "\n"
