# SPDX-License-Identifier: LGPL-2.1-or-later
"""The queries about the cluster as a whole."""

from synod import __version__
from synod.agent.api.calls import Call, serves
from synod.agent.api.unit_list import describe_units
from synod.api import methods
from synod.api.parameters import NoParams
from synod.api.replies import MemberStatus, Metrics, NonMemberStatus, Quorum, Status
from synod.api.wire import Reply
from synod.base.exits import ExitStatus
from synod.base.usec import USEC_PER_SEC
from synod.engine.status import cluster as views
from synod.engine.status.measurements import describe_measurements
from synod.engine.status.quorum import describe_quorum
from synod.loop.clock import now
from synod.model.attributes import PROPERTIES, value_of


@serves(methods.STATUS, in_degraded_mode=True)
async def status(call: Call, _: NoParams) -> Reply[Status]:
    """Describe the cluster, or say why this node is in none."""
    if call.agent.degraded_mode is not None:
        reason = call.agent.degraded_mode.reason
        return Reply(
            ExitStatus.NOT_CONFIGURED,
            reason,
            NonMemberStatus(member=False, trouble=reason, version=__version__),
        )
    if (member := call.agent.member) is None:
        text = "this node is not a member of a cluster"
        outsider = NonMemberStatus(member=False, version=__version__)
        if keys := call.agent.changed_settings():
            outsider["changed_settings"] = keys
        return Reply(ExitStatus.NOT_CONFIGURED, text, outsider)
    data = await _describe(call)
    return Reply(views.exit_of_health(member.node), "", data)


@serves(methods.METRICS)
async def metrics(call: Call, _: NoParams) -> Metrics:
    """Return the status with the measurements for synod-exporter(8)."""
    member = call.member
    return {**await _describe(call), **describe_measurements(member.node, now())}


@serves(methods.QUORUM)
async def quorum(call: Call, _: NoParams) -> Quorum:
    """Count the votes."""
    return describe_quorum(call.member.node)


async def _describe(call: Call) -> MemberStatus:
    agent, member, node = call.agent, call.member, call.member.node
    troubles = await agent.jobs.trouble(), *agent.warnings()
    await call.client.take_turn()
    units = await describe_units(node)
    return {
        **views.status(node, *troubles, *member.warnings, units=units),
        "version": __version__,
        "certificate_expires": int(member.certificate.expiry.timestamp()) * USEC_PER_SEC,
        "gossip": member.gossip,
        "refused": member.refused,
        "watchdog": node.watchdog_state,
        "hardware_watchdog": member.hardware_watchdog.read()[0].value,
        "log": member.membership.log,
        "log_moves": member.membership.moves,
        "generation": member.membership.generation,
        "changed_properties": [
            name for name, values in PROPERTIES.items() if value_of(node.state.properties, name) != values[0]
        ],
    }
