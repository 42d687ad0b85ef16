# SPDX-License-Identifier: LGPL-2.1-or-later
"""org.synod1.Queries: status, dependencies, explanations, plans and history, for a user interface.

The planner runs here, on a copy of the replicated state, because it would delay the agent's heartbeats.
"""

import asyncio
import json
from base64 import b64decode
from collections import defaultdict
from collections.abc import Callable
from typing import Any, TypeVar

from synod.api import methods
from synod.api.methods import METHODS, Method, ReplyT
from synod.api.parameters import HistoryParams, NoParams, UnitParams
from synod.api.problems import as_data, list_problems
from synod.api.reasons import condensed
from synod.api.replies import Explanation, PublicState, is_explained
from synod.api.validation import ParamsT, fields_of
from synod.base.errors import NotQuorateError, RefusedError, UsageError, from_status
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName, UnitName
from synod.bus.callers import Call
from synod.bus.changes import authorize
from synod.bus.declarations import method
from synod.bus.server import printable
from synod.bus.service import Interface, Service
from synod.config.keys import LIST_KEYS
from synod.model.commands import MoveUnit
from synod.model.snapshot import decode_state
from synod.model.spec import UNIT_LISTS
from synod.planner.whatif.counterfactual import as_sentence, counterfactual
from synod.planner.whatif.dry_run import DryRun
from synod.planner.whatif.operations import Operation, command_for, predict

Table = list[list[Any]]
_ResultT = TypeVar("_ResultT")


class Queries(Interface):
    """Answers the queries of cockpit-synod(7)."""

    NAME = "org.synod1.Queries"

    def __init__(self, service: Service) -> None:
        super().__init__(service)
        self._turns: dict[tuple[int, str], asyncio.Lock] = defaultdict(asyncio.Lock)
        self._computing: dict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    async def _ask(self, call: Call, query: Method[ParamsT, ReplyT], params: ParamsT) -> ReplyT:
        """Return the data of a query, or raise its error. ``status`` also has data without a quorum."""
        await authorize(self.service, call, query, params)
        reply = await self.service.cache.query(call.uid, query, params)
        if reply.data is None or reply.status not in (ExitStatus.SUCCESS, ExitStatus.NOT_QUORATE):
            raise from_status(reply.status, reply.text)
        return reply.data

    async def _compute(
        self, call: Call, work: Callable[[ReplyT], _ResultT], query: Method[ParamsT, ReplyT], params: ParamsT
    ) -> _ResultT:
        """Pass the data of a query to ``work`` in a thread, so that calls about locks do not wait for it.

        Users take turns at each query. So few decoded states exist, and no plan waits for an explanation.
        """
        async with self._turns[call.uid, query.name], self._computing[query.name]:
            if call.gone.done():
                raise RefusedError("the caller has disconnected")
            return await asyncio.to_thread(work, await self._ask(call, query, params))

    @method("", "s json")
    async def describe(self, call: Call) -> str:
        """See ``synodctl status --json=short``."""
        status = await self._ask(call, methods.STATUS, NoParams())
        return json.dumps({**status, **as_data(list_problems(status))})

    @method("", "a(sss) dependencies")
    async def list_dependencies(self, call: Call) -> Table:
        """List the dependencies of the adopted annotations."""
        return await self._compute(call, _dependencies, methods.PUBLIC_STATE, NoParams())

    @method("s name", "s text, s suggestion, a(sibsa(is)) nodes")
    async def explain_unit(self, call: Call, name: str) -> list[Any]:
        """See ``synodctl why``."""
        return await self._compute(call, _explanation, methods.WHY, UnitParams(unit=name))

    @method("s operation, s subject, s node", "s target, a(ssasass) units")
    async def plan(self, call: Call, verb: str, subject: str, node: str) -> tuple[str, Table]:
        """Predict the effect of an operation."""
        if verb not in tuple(Operation):
            raise UsageError(f"{verb!r:.80} has no plan; use one of: {', '.join(Operation)}")
        if node and verb != Operation.MOVE:
            raise UsageError(f"'{verb}' takes no target node; pass an empty string")
        key = "unit" if "unit" in fields_of(METHODS[verb].params) else "node"
        valid = METHODS[verb].validate({key: subject} | ({"node": node} if node else {}))
        subject, node = valid[key], node and valid["node"]
        return await self._compute(
            call,
            lambda data: _plan(data, Operation(verb), subject, NodeName(node) or None),
            methods.PUBLIC_STATE,
            NoParams(),
        )

    @method("s name, t since, t until, u lines", "s json")
    async def read_history(self, call: Call, name: str, since: int, until: int, lines: int) -> str:
        """See ``synodctl history --json=short``."""
        params = HistoryParams(name=name, since=since, until=until, lines=lines)
        return json.dumps(await self._ask(call, methods.HISTORY, params))


def _dependencies(data: PublicState) -> Table:
    rows = decode_state(b64decode(data["state"])).rows
    keys = {key: field for key, field in LIST_KEYS.items() if field in UNIT_LISTS}
    specs = [row.spec for _, row in sorted(rows.items()) if row.spec is not None and row.reports]
    return [[spec.unit, key, other] for spec in specs for key in keys for other in getattr(spec, keys[key])]


def _explanation(why: Explanation) -> list[Any]:
    suggestion = ""
    if is_explained(why) and "state" in why:
        answer = counterfactual(DryRun(b64decode(why["state"])), UnitName(why["unit"]))
        suggestion = as_sentence(answer, None, is_past=False)
    nodes = [
        [
            name,
            row["score"],
            row["placed"],
            row["blocked"],
            [[reason["points"], reason["text"]] for reason in row["reasons"]],
        ]
        for name, row in why["nodes"].items()
    ]
    return list(printable([condensed(why["text"]), suggestion, nodes]))


def _plan(data: PublicState, operation: Operation, subject: str, node: NodeName | None) -> tuple[str, Table]:
    if not data["is_current"]:
        raise NotQuorateError("this node has no quorum, or has not caught up yet; ask another node")
    state = decode_state(b64decode(data["state"]))
    here, reachable = NodeName(data["node"]), set(map(NodeName, data["reachable"]))
    command = command_for(state, operation, subject, node, here=here, reachable=reachable)
    outcomes = predict(state, command)
    units = [[one.unit, one.action.value, list(one.before), list(one.after), one.reason] for one in outcomes]
    return command.node if isinstance(command, MoveUnit) else "", printable(units)
