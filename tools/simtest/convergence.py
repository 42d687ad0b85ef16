# SPDX-License-Identifier: LGPL-2.1-or-later
"""The end of a fuzz run: repair everything, and require that the cluster converges and becomes idle."""

from typing import Final

from simtest.checks.base import has_share, is_active
from simtest.core.violation import StuckError, ViolationError
from simtest.world import CheckedWorld
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.engine.dependencies.start_check import Outlook
from synod.engine.node import Node
from synod.engine.protocol.requests import ConfirmOff, Drain, PauseAll
from synod.model import adoption
from synod.model.commands import Desired
from synod.model.grants import has_start_lock
from synod.model.placement import Share
from synod.model.rows import Row
from synod.model.snapshot import encode_state
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.model.transaction import Transaction, pulled_in, stopping_cause
from synod.model.unit_state import UP_STATES
from synod.sim.machine.machine import Machine

CONVERGENCE_USEC: Final = 600 * USEC_PER_SEC
"""Long enough for consecutive timeouts: five units, each waiting for a provider that never comes up."""
POLL_USEC: Final = 500 * USEC_PER_MSEC


def repair_all(world: CheckedWorld) -> None:
    """Repair everything that is broken."""
    world.network.heal_all()
    world.network.reset_chance = 0.0
    world.network.datagrams.loss_chance = 0.01
    world.network.delay_usec = USEC_PER_MSEC
    for machine in world.machines.values():
        machine.disk.delay_usec = 2 * USEC_PER_MSEC
        if machine.disk.is_broken:
            machine.disk.is_broken = False
            machine.kill_agent()
        for behaviour in machine.behaviours.values():
            behaviour.failures = 0
        if machine.specs != world.specs:
            machine.reload(world.specs)
        machine.is_crash_looping = False
        if machine.agent is not None:
            machine.agent.set_relaying(is_relaying=True)
        machine.devices.update(dict.fromkeys(machine.devices, "works"))


def bring_up_nodes(world: CheckedWorld) -> None:
    """Act as an operator after an outage: switch everything on, and let every node run units."""
    for machine in world.machines.values():
        if not machine.is_on:
            machine.power_on()
        elif not machine.is_agent_wanted and not machine.is_going_down:
            machine.is_agent_wanted = True
            machine.start_agent_later(0)
        _confirm_stops(machine)
    leader = world.leader()
    if leader is not None and leader.agent is not None:
        state = leader.agent.node.state
        if state.is_paused:
            world.synodctl(leader.name, PauseAll(is_paused=False))
        for name, node in state.nodes.items():
            if node.is_drained:
                world.synodctl(leader.name, Drain(node=name, is_drained=False))
            if node.has_copy and not node.has_watchdog:
                _confirm_original_off(world, name)
        for row in state.rows.values():
            resolve_conflicts(world, state, row)


def _confirm_stops(machine: Machine) -> None:
    """Clean up after the oneshots whose stop commands have failed. Mounts and addresses need no operator."""
    for unit, behaviour in list(machine.behaviours.items()):
        seen = machine.services.show(unit)
        if behaviour.needs_teardown and seen.is_down and machine.services.resources.is_held(unit):
            machine.confirm_stopped(unit)


def _confirm_original_off(world: CheckedWorld, name: NodeName) -> None:
    """Power off the machine that a copy has replaced, and tell the cluster."""
    if (original := world.originals.running(name)) is not None:
        original.power_cut()
    by = name if world.network.roles[name].may_administer else next(iter(world.machines))
    world.synodctl(by, ConfirmOff(node=name))


def resolve_conflicts(world: CheckedWorld, state: ClusterState, row: Row) -> None:
    """Stop the surplus pre-existing instances, as the alarm about a conflict recommends."""
    most = adoption.limit(row, state.nodes, state.specs)
    if most is not None and row.found and adoption.conflict(row, state.nodes, state.specs):
        for name in sorted(row.found)[max(0, most - len(row.counted)) :]:
            if is_active(world.machines[name], row.unit):
                world.systemctl(name, "stop", row.unit)


def converge(world: CheckedWorld, *, rest_usec: int) -> None:
    """Require that every unit reaches its desired state and keeps it for ``rest_usec``, else StuckError.

    An operation still in flight may disturb the cluster once more, such as a fence device's late success.
    """
    until, since = world.clock.now + CONVERGENCE_USEC, world.clock.now
    while since + rest_usec > world.clock.now:
        bring_up_nodes(world)
        world.run(POLL_USEC)
        reasons = divergence(world)
        if reasons:
            since = world.clock.now
        if since >= until:
            raise StuckError(f"seed {world.seed}: no convergence: {'; '.join(reasons)}")


def agree(world: CheckedWorld) -> None:
    """Require that every node's state equals a replay of all committed entries (I5).

    The encoded states must be equal too, which also compares the order of all tables.
    """
    state = world.log.replay()
    encoded = encode_state(state)
    for machine in world.machines.values():
        own = machine.agent.node.state if machine.agent is not None else state
        if own != state or encode_state(own) != encoded:
            raise ViolationError(f"I5 replay: the state of {machine.name} differs from the replayed log")


def divergence(world: CheckedWorld) -> list[str]:
    """List how the undisturbed cluster differs from its desired state; empty if it has converged."""
    leader = world.leader()
    if leader is None or leader.agent is None:
        return ["there is no leader"]
    node = leader.agent.node
    for machine in world.machines.values():
        is_here = machine.is_agent_wanted and not machine.is_going_down
        if not world.is_settled(machine.name) or not is_here:
            return [f"{machine.name} is not online and up to date"]
        assert machine.agent is not None
        if machine.agent.is_frozen:
            return [f"the agent of {machine.name} is frozen"]
        if machine.agent.node.state.applied != node.state.applied or machine.services.is_busy():
            return [f"{machine.name} is busy"]
        if machine.locks.open or node.state.applications.locks.claims_of(machine.name):
            return [f"{machine.name} holds a lock or waits for one"]
        if machine.watchdog.is_armed and not _needs_watchdog(machine.agent.node):
            return [f"the watchdog of {machine.name} is armed needlessly"]
        if problem := _route_problem(machine.agent.node):
            return [f"{machine.name} {problem}"]
    reasons = (
        _divergence_of(world, node, unit) or _log_mismatch(world, row)
        for unit, row in node.state.rows.items()
    )
    return [*filter(None, reasons), *world.colocations.left_behind()]


def _route_problem(node: Node) -> str:
    """Return what is wrong with a node's streams or routes in a cluster of two tiers, or ""."""
    view = node.view
    if not view.state.mesh:
        return ""
    if view.is_child and (view.connected or node.tiers.attachment.streams != (view.parent,)):
        return "does not have exactly one stream, to its parent"
    missing = [name for name in view.state.nodes if name != view.me and not node.readiness.has_route(name)]
    return f"lacks the exports of {', '.join(missing)}" if missing else ""


def _needs_watchdog(node: Node) -> bool:
    """Whether a node has an exclusive unit or is self-fencing. If not, a quorum loss must not reset it."""
    view = node.view
    return bool(
        view.is_self_fencing
        or any(view.is_exclusive(unit) for unit in (*node.tracked_units, *view.live_units))
    )


def _divergence_of(world: CheckedWorld, node: Node, unit: UnitName) -> str:
    row = node.state.rows[unit]
    running = [machine.name for machine in world.machines.values() if is_active(machine, unit)]
    if row.spec is None:
        return ""
    if running and row.spec.is_managed and any(row.lacks.values()):
        return f"{unit} runs on {running} without its ticket"
    if row.spec.is_exclusive:
        granted = sorted(grant.node for grant in row.grants.values())
        if any(name not in granted for name in running):
            return f"{unit} runs on {running}, granted to {granted}"
        if any(grant.is_revoked for grant in row.grants.values()):
            return f"{unit} still has a revoked grant"
        if row.desired is not Desired.STARTED and granted:
            return f"{unit} should not run but is granted to {granted}"
    if row.is_wanted:
        result = node.start_check.evaluate(unit)
        if result.outlook is Outlook.WAITING and not _hangs(world, node, unit):
            return f"{unit} is waiting: {result.text}"
        if row.spec.is_exclusive and result.outlook is Outlook.UP and not running:
            return f"{unit} is reported as up but is not running"
    return ""


def _log_mismatch(world: CheckedWorld, row: Row) -> str:
    """Report where the log is wrong about a start lock or a per-node unit; other nodes rely on it."""
    if has_start_lock(row):
        return f"{row.unit} still holds its start lock"
    names = row.reports if row.is_per_node else ()
    for name in names:
        if (row.observed.get(name) in UP_STATES) != is_active(world[name], row.unit):
            return f"the log wrongly lists {row.unit} as {row.observed.get(name)} on {name}"
    return ""


def _hangs(world: CheckedWorld, node: Node, unit: UnitName, seen: tuple[UnitName, ...] = ()) -> bool:
    """Whether a unit may wait indefinitely, because only an administrator can end its wait.

    The main cases are a per-node provider that has failed or was stopped on the relevant nodes, and a unit
    that was stopped together with another unit.
    """
    row = node.state.rows.get(unit)
    if row is None or row.spec is None or unit in seen:
        return False
    if stopping_cause(node.state.rows, unit) is not None:
        return True
    if any(_is_short(world, node, row.spec, share) for share in row.spec.shares):
        return True
    if not row.spec.is_exclusive:
        return not any(is_active(machine, unit) for machine in world.machines.values())
    if any(_came_late(world, node, row, name) for name in row.spec.needed):
        return True
    choice = row.spec.requires_any
    if choice and all(_is_out(world, node, row, name, (*seen, unit)) for name in choice):
        return True
    names = (*row.spec.needed, *row.spec.colocate_with)
    # A unit does not follow a provider that is stopped in the cluster and was started on one node only. A
    # unit that is left alone does not move when an administrator stops the provider on its node.
    is_stuck = row.is_left_alone or all(node.start_check.eligibility.refusals(unit).values())
    stopped = [name for name in names if node.view.row(name).desired is Desired.STOPPED]
    if any(_is_alone(world, node, unit, name) for name in (names if is_stuck else stopped)):
        return True
    return any(_hangs(world, node, name, (*seen, unit)) for name in names)


def _is_out(world: CheckedWorld, node: Node, user: Row, unit: UnitName, seen: tuple[UnitName, ...]) -> bool:
    """Whether an alternative provider cannot come up, or could not be started together with ``user``."""
    if node.start_check.evaluate(unit).outlook is Outlook.UNSATISFIABLE or _hangs(world, node, unit, seen):
        return True
    if node.view.row(unit).is_wanted:
        return False
    state = world.log.replay()  # a copy, on which the start is tried
    trial = Transaction(state.rows, state.edges, state.applied)
    together = [row.unit for row in state.rows.values() if row.is_wanted and row.revision == user.revision]
    origins = [name for name in together if user.unit in pulled_in(state.rows, name)]
    is_left_out = any(trial.leaves_out(name, unit) for name in origins)
    return is_left_out or _came_late(world, node, user, unit) or bool(trial.start(unit))


def _is_short(world: CheckedWorld, node: Node, spec: UnitSpec, share: Share) -> bool:
    """Whether a unit lacks the provider instances that it requires, and the cluster can place no more."""
    row = node.view.row(share.unit)
    if row.spec is None or has_share(world.machines, spec, share.unit):
        return False
    is_full = row.spec.instances is None or len(row.grants) >= (row.kept or row.spec.instances)
    refusals = node.start_check.eligibility.refusals(share.unit)
    return is_full or not row.is_wanted or all(text or row.grant_on(name) for name, text in refusals.items())


def _came_late(world: CheckedWorld, node: Node, row: Row, provider: UnitName) -> bool:
    """Whether a provider was annotated only after the unit's start request, so that it was not started."""
    if not row.is_wanted or node.view.row(provider).desired is not None:
        return False
    then = world.log.replay(row.revision).rows.get(provider)
    return then is None or then.spec is None


def _is_alone(world: CheckedWorld, node: Node, unit: UnitName, provider: UnitName) -> bool:
    """Whether a unit needs the provider's instance on its own node, and that instance is down."""
    places = node.readiness.colocated_nodes(provider, node.state.rows[unit].spec)
    return bool(places) and not any(is_active(world[place], provider) for place in places)
