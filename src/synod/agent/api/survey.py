# SPDX-License-Identifier: LGPL-2.1-or-later
"""Asks the nodes what a proposed change of unit files would meet there: foreign files, and running units."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from synod.agent.api.calls import Agent
from synod.agent.api.networks import ANSWER_SEC
from synod.agent.member.calls import DATA_BYTES_MAX, Calls
from synod.agent.member.membership import Member
from synod.api.replies import NodeSurvey
from synod.base.codec import Codec, MalformedError
from synod.base.errors import RefusedError, SynodError
from synod.base.ids import UnitName, is_unit_name
from synod.model.commands import NodeState
from synod.model.rows import NodeRow

METHOD: Final = "survey"


@dataclass(frozen=True, slots=True, kw_only=True)
class Question:
    """The names of files, their proposed digests in the same order, and the units that they belong to."""

    names: tuple[str, ...]
    digests: tuple[str, ...]
    units: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """The fields of NodeSurvey."""

    foreign: tuple[str, ...]
    active: tuple[str, ...]


_QUESTIONS: Final = Codec({1: Question}, max_bytes=DATA_BYTES_MAX)
_RESULTS: Final = Codec({1: Result}, max_bytes=DATA_BYTES_MAX)


def serve_peers(agent: Agent, calls: Calls) -> None:
    """Answer the nodes that administer the cluster."""

    async def serve(caller: Member, arguments: bytes) -> bytes:
        if not caller.role.may_administer:
            raise RefusedError(f"'{caller.name}' joined as a {caller.role}, and may not list other files")
        question = _QUESTIONS.decode(arguments)
        assert isinstance(question, Question)  # the codec has no other type
        return _RESULTS.encode(await _here(agent, question))

    calls.handlers[METHOD] = serve


async def _here(agent: Agent, question: Question) -> Result:
    units = map(UnitName, filter(is_unit_name, question.units))
    active = await agent.jobs.list_up(units)
    foreign = await agent.foreign_files(dict(zip(question.names, question.digests, strict=False)))
    return Result(foreign=tuple(foreign), active=tuple(active))


async def survey(
    agent: Agent, files: Mapping[str, str], units: Sequence[str]
) -> dict[str, NodeSurvey | None]:
    """Return the answer of each node that runs units, or None for one that does not give any in time."""
    member = agent.require_member()
    question = Question(names=tuple(files), digests=tuple(files.values()), units=tuple(units))

    async def ask(row: NodeRow) -> NodeSurvey | None:
        result: object = None
        with suppress(SynodError, MalformedError, TimeoutError):
            async with asyncio.timeout(ANSWER_SEC):
                if row.name == member.node.view.me:
                    result = await _here(agent, question)
                elif row.state is NodeState.ONLINE:
                    answer = await member.calls.call(row.name, METHOD, _QUESTIONS.encode(question))
                    result = _RESULTS.decode(answer.data)
        if not isinstance(result, Result):
            return None
        return {"foreign": list(result.foreign), "active": list(result.active)}

    rows = [row for _, row in sorted(member.node.state.nodes.items()) if row.is_worker]
    return dict(zip((row.name for row in rows), await asyncio.gather(*map(ask, rows)), strict=True))
