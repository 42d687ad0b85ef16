# SPDX-License-Identifier: LGPL-2.1-or-later
"""The methods ``journal``, ``unit-log`` and ``report``, which fetch compressed data from any node.

Programs collect the data, so that the agent's loop only passes bytes on. Only a node that administers the
cluster may ask another node (synod-security(7)).
"""

import asyncio
import zlib
from base64 import b64encode
from dataclasses import asdict, dataclass
from functools import partial
from typing import Final

from synod.agent.member.calls import CALL_SEC, DATA_BYTES_MAX, Answer, Calls
from synod.agent.member.membership import Member
from synod.api.methods import JOURNAL, REPORT, UNIT_LOG
from synod.api.parameters import DiagnosticParams, UnitLogParams
from synod.api.replies import Collected
from synod.base.codec import Codec
from synod.base.errors import RefusedError, UsageError
from synod.base.ids import NodeName, is_unit_name
from synod.base.usec import USEC_PER_SEC
from synod.host.journal_reader import read_entries, read_unit_log, run_at_low_priority

REPORT_SEC: Final = CALL_SEC - 2
"""Leaves time to tell the caller about a timeout."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Selection:
    """A period in microseconds since 1970, in which 0 means no limit; and the units for ``journal``."""

    since: int
    until: int
    units: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class UnitSelection:
    """The arguments of read_unit_log()."""

    unit: str
    since: int
    until: int
    lines: int
    cursor: str


SELECTIONS: Final = Codec({1: Selection, 2: UnitSelection}, max_bytes=DATA_BYTES_MAX)


class Diagnostics:
    """Serves the methods to root and to other nodes."""

    def __init__(self, node: NodeName, calls: Calls, *, shares_output: bool) -> None:
        """Without ``shares_output``, no other node gets the lines that units have written."""
        self._me, self._calls, self._shares_output = node, calls, shares_output
        # A lock for each method, so that a long report delays no ``synodctl logs``.
        self._turns = {one.name: asyncio.Lock() for one in (JOURNAL, UNIT_LOG, REPORT)}
        for method in self._turns:
            calls.handlers[method] = partial(self._serve_peer, method)

    async def fetch(self, method: str, params: DiagnosticParams) -> Collected:
        """Return ``data`` in base64, and ``offset_usec`` and ``error_usec`` as in Answer; or SynodError."""
        units = tuple(params.get("units", ()))
        selection = Selection(since=params.get("since", 0), until=params.get("until", 0), units=units)
        return await self._fetch(NodeName(params["node"]), method, selection)

    async def fetch_unit_log(self, params: UnitLogParams) -> Collected:
        """Like fetch(), for the entries of one unit."""
        selection = UnitSelection(
            unit=params["unit"],
            since=params.get("since", 0),
            until=params.get("until", 0),
            lines=params["lines"],
            cursor=params.get("cursor", ""),
        )
        return await self._fetch(NodeName(params["node"]), UNIT_LOG.name, selection)

    async def _fetch(self, node: NodeName, method: str, selection: Selection | UnitSelection) -> Collected:
        if node == self._me:
            answer = Answer(await self._collect(method, selection))
        else:
            answer = await self._calls.call(node, method, SELECTIONS.encode(selection))
        data = b64encode(answer.data).decode()
        return {"data": data, "offset_usec": answer.offset_usec, "error_usec": answer.error_usec}

    async def _serve_peer(self, method: str, caller: Member, arguments: bytes) -> bytes:
        if not caller.role.may_administer:
            raise RefusedError(f"'{caller.name}' joined as a {caller.role}, and may not read other journals")
        selection = SELECTIONS.decode(arguments)
        assert isinstance(selection, Selection | UnitSelection)  # the codec has no other type
        if isinstance(selection, UnitSelection) and not self._shares_output:
            raise RefusedError(
                "it has AcceptFiles=no, and keeps the output of its units; run journalctl there"
            )
        return await self._collect(method, selection)

    async def _collect(self, method: str, selection: Selection | UnitSelection) -> bytes:
        if isinstance(selection, UnitSelection):
            UNIT_LOG.validate({"node": self._me, **asdict(selection)})
            read = partial(_unit_log, selection)
        elif all(map(is_unit_name, selection.units)):
            read = partial(_report if method == REPORT.name else _journal, selection)
        else:
            raise UsageError("'units' is not a list of unit names")
        async with self._turns[method]:
            data = await asyncio.to_thread(read)
        if len(data) > DATA_BYTES_MAX:
            raise RefusedError(f"the {method} exceeds {DATA_BYTES_MAX >> 20} MiB; choose a shorter period")
        return data


def _unit_log(selection: UnitSelection) -> bytes:
    return zlib.compress(read_unit_log(**asdict(selection)))


def _journal(selection: Selection) -> bytes:
    return zlib.compress(read_entries(selection.since, selection.until, selection.units))


def _report(selection: Selection) -> bytes:
    argv = ["synodctl", "report", "--local", f"--since=@{selection.since // USEC_PER_SEC}", "-"]
    argv += [f"--until=@{selection.until // USEC_PER_SEC + 1}"] if selection.until else []
    return run_at_low_priority(argv, REPORT_SEC)
