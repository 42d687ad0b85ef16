# SPDX-License-Identifier: LGPL-2.1-or-later
"""The methods that give a copy of the state to the programs that plan, outside the agent's loop."""

from base64 import b64encode
from dataclasses import replace

from synod.agent.api.calls import Call, serves
from synod.agent.api.survey import survey
from synod.api import methods
from synod.api.parameters import NoParams, StateParams, UnitsParams
from synod.api.replies import Duration, PlanState, PublicState, UnitTimes
from synod.base.errors import NotQuorateError
from synod.base.ids import UnitName
from synod.config.secrets import HIDDEN
from synod.engine.status import cluster as views
from synod.model.applications import Applications
from synod.model.files.store import FileStore
from synod.model.snapshot import encode_state
from synod.model.spec import UnitSpec
from synod.model.spec_index import SpecIndex
from synod.model.state import ClusterState
from synod.planner.whatif.downtime import Span


@serves(methods.STATE)
async def state(call: Call, params: StateParams) -> PlanState:
    """Return the replicated state, and which of the given units are up on this node."""
    node, jobs = call.member.node, call.agent.jobs
    if not node.log_core.quorate:
        raise NotQuorateError("the cluster has no quorum, so no plan can be computed")
    active = list[str](await jobs.list_up(map(UnitName, params.get("units", ()))))
    if "files" not in params:
        return {"node": node.view.me, "image": _image(node.state), "active": active}
    surveys = await survey(call.agent, params["files"], params.get("units", ()))
    return {"node": node.view.me, "image": _image(node.state), "active": active, "surveys": surveys}


@serves(methods.PUBLIC_STATE)
async def public_state(call: Call, _: NoParams) -> PublicState:
    """Return what synod-bus.service needs to predict an operation."""
    node = call.member.node
    return {
        "node": node.view.me,
        "state": public_image(node.state),
        "reachable": [name for name in node.state.nodes if node.view.is_reachable(name)],
        "is_current": views.has_current_state(node),
    }


@serves(methods.TIMES)
async def times(call: Call, params: UnitsParams) -> dict[str, UnitTimes]:
    """Return the start and stop durations of those of the units that this node has."""
    call.agent.require_member()
    known = {unit: await call.agent.jobs.times(UnitName(unit)) for unit in params.get("units", ())}
    return {
        unit: UnitTimes(stop=_duration(one.stop), start=_duration(one.start))
        for unit, one in known.items()
        if one is not None
    }


def _duration(span: Span | None) -> Duration | None:
    return None if span is None else Duration(usec=span.usec, is_measured=span.is_measured)


def _image(state: ClusterState) -> str:
    """Encode the state in base64 for the dry runs of synodctl, without the hashes of join tokens."""
    return b64encode(encode_state(replace(state, tokens={}))).decode("ascii")


def public_image(state: ClusterState) -> str:
    """Encode the state for any user. Placement needs no files, no command lines and no applications."""
    specs = SpecIndex({text: _public(spec) for text, spec in state.specs.by_digest.items()})
    rows = {
        unit: replace(row, spec=_public(row.spec)) if row.spec and row.spec.health_check else row
        for unit, row in state.rows.items()
    }
    return _image(replace(state, rows=rows, specs=specs, files=FileStore(), applications=Applications()))


def _public(spec: UnitSpec) -> UnitSpec:
    return replace(spec, health_check=HIDDEN) if spec.health_check else spec
