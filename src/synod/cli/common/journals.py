# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fetches the journal or the report of any node through the local agent (agent/history/diagnostics.py)."""

import json
import zlib
from base64 import b64decode
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

from synod.api import methods
from synod.api.client import BAD_REPLY, BadReplyError
from synod.api.methods import Method
from synod.api.parameters import DiagnosticParams
from synod.api.replies import Collected
from synod.api.validation import ParamsT
from synod.cli.common.client import CHANGE_USEC, query
from synod.cli.common.options import Session

EXPANDED_BYTES_MAX: Final = 128 << 20
"""Limits the memory that the compressed data of another node may take."""
_ZLIB_OR_GZIP: Final = 32 + zlib.MAX_WBITS


@dataclass(frozen=True, slots=True)
class NodeJournal:
    """Entries as journalctl prints them in JSON. The node's clock is ``offset_usec`` ahead of ours."""

    entries: list[dict[str, Any]]
    offset_usec: int
    error_usec: int
    """The most by which the offset is wrong."""


def read_journal(session: Session, node: str, since: int, until: int, units: Sequence[str]) -> NodeJournal:
    """Return host.journal_reader.read_entries() of a node; the times are on its clock. Raises SynodError."""
    params = DiagnosticParams(node=node, since=since, until=until, units=units)
    return read_entries(session, methods.JOURNAL, params)


def read_entries(session: Session, method: Method[ParamsT, Collected], params: ParamsT) -> NodeJournal:
    """Return the result of a method that reads a journal. Raises SynodError."""
    data, offset, error = fetch(session, method, params)
    try:
        return NodeJournal([dict(json.loads(line)) for line in data.splitlines()], offset, error)
    except (ValueError, TypeError):
        raise BadReplyError(BAD_REPLY) from None


def fetch(session: Session, method: Method[ParamsT, Collected], params: ParamsT) -> tuple[bytes, int, int]:
    """Return the expanded data, the clock's offset and its error. Raises SynodError. Threads may call it."""
    reply = query(method, params, session.timeout_usec or CHANGE_USEC)
    try:
        data = zlib.decompressobj(_ZLIB_OR_GZIP).decompress(b64decode(reply["data"]), EXPANDED_BYTES_MAX)
        return data, reply["offset_usec"], reply["error_usec"]
    except (ValueError, zlib.error):
        raise BadReplyError(BAD_REPLY) from None
