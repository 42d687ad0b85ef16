# SPDX-License-Identifier: LGPL-2.1-or-later
"""The methods ``journal`` and ``report``, which fetch compressed data from this node or from another one.

Programs collect the data, so that the agent's loop only passes bytes on. Only a node that administers the
cluster may ask another node (synod-security(7)).
"""

import asyncio
import zlib
from base64 import b64encode
from dataclasses import dataclass
from functools import partial
from typing import Final

from synod.agent.member.calls import CALL_SEC, DATA_BYTES_MAX, Answer, Calls
from synod.agent.member.membership import Member
from synod.api.parameters import DiagnosticParams
from synod.api.replies import Collected
from synod.base.codec import Codec
from synod.base.errors import RefusedError, UsageError
from synod.base.ids import NodeName, is_unit_name
from synod.base.usec import USEC_PER_SEC
from synod.host.journal_reader import read_entries, run_at_low_priority

REPORT_SEC: Final = CALL_SEC - 2
"""Leaves time to tell the caller about a timeout."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Selection:
    """A period in microseconds since 1970, in which 0 means no limit; and the units for ``journal``."""

    since: int
    until: int
    units: tuple[str, ...]


SELECTIONS: Final = Codec({1: Selection}, max_bytes=DATA_BYTES_MAX)


class Diagnostics:
    """Serves both methods to root and to other nodes."""

    def __init__(self, node: NodeName, calls: Calls) -> None:
        self._me, self._calls = node, calls
        self._turn = asyncio.Lock()
        for method in ("journal", "report"):
            calls.handlers[method] = partial(self._serve_peer, method)

    async def fetch(self, method: str, params: DiagnosticParams) -> Collected:
        """Return ``data`` in base64, and ``offset_usec`` and ``error_usec`` as in Answer; or SynodError."""
        node, units = NodeName(params["node"]), tuple(params.get("units", ()))
        selection = Selection(since=params.get("since", 0), until=params.get("until", 0), units=units)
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
        assert isinstance(selection, Selection)  # the codec has no other type
        return await self._collect(method, selection)

    async def _collect(self, method: str, selection: Selection) -> bytes:
        if not all(map(is_unit_name, selection.units)):
            raise UsageError("'units' is not a list of unit names")
        async with self._turn:
            data = await asyncio.to_thread(_journal if method == "journal" else _report, selection)
        if len(data) > DATA_BYTES_MAX:
            raise RefusedError(f"the {method} exceeds {DATA_BYTES_MAX >> 20} MiB; choose a shorter period")
        return data


def _journal(selection: Selection) -> bytes:
    return zlib.compress(read_entries(selection.since, selection.until, selection.units))


def _report(selection: Selection) -> bytes:
    argv = ["synodctl", "report", "--local", f"--since=@{selection.since // USEC_PER_SEC}", "-"]
    argv += [f"--until=@{selection.until // USEC_PER_SEC + 1}"] if selection.until else []
    return run_at_low_priority(argv, REPORT_SEC)
