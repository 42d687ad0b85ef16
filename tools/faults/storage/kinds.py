# SPDX-License-Identifier: LGPL-2.1-or-later
"""The faults. Each hits the node that has the file system, and lasts until the trial repairs it."""

from collections.abc import Callable
from dataclasses import dataclass
from itertools import combinations
from typing import Final

from faults.storage import guest_clock
from faults.storage.disks import SERVERS, Iscsi, Replicated, Standby
from faults.storage.recipes import Recipe
from faults.storage.testbed import Testbed
from harness.cluster import NODES
from synod.lab import fence
from synod.lab.process import LabError

_CLUSTER_NETWORK: Final = 0
_STORAGE_NETWORK: Final = 1
_EFFECT_SEC: Final = 12.0
"""Longer than the default lease, during which a node that is cut off may still acknowledge writes."""
_OUTAGE_SEC: Final = 30.0
"""Twice the time after which a watchdog would have reset a node."""
_ALONE_SEC: Final = 3.0
"""How long a primary writes without its peer before it dies."""


@dataclass(frozen=True, kw_only=True)
class Kind:
    """A kind of fault."""

    name: str
    inject: Callable[[Testbed, str], None]
    effect_sec: float = _EFFECT_SEC
    """A write that begins earlier after the injection does not show that the service has survived."""
    leaves_current_copy: bool = True
    """False if the service cannot go on while the fault lasts."""
    applies_to: Callable[[Recipe], bool] = lambda recipe: not recipe.waits_for_return
    is_pause: bool = False
    is_outage: bool = False
    """Whether it is an outage of the whole network, which must reset no machine."""


def _is_replicated(recipe: Recipe) -> bool:
    return isinstance(recipe.disk, Replicated | Standby)


def _moves_a_mount(recipe: Recipe) -> bool:
    return bool(recipe.directory) and not recipe.waits_for_return


def is_reserved(recipe: Recipe) -> bool:
    """Return whether the disk of a recipe has reservations."""
    return isinstance(recipe.disk, Iscsi) and recipe.disk.has_reservations


def _can_hang_alone(recipe: Recipe) -> bool:
    return _moves_a_mount(recipe) and not is_reserved(recipe)


def _pause(bed: Testbed, node: str) -> None:
    """The kernel continues in the repair. Its clock counts the pause."""
    bed.lasting.enter_context(bed.cluster.paused([node]))


def _pause_with_clock(bed: Testbed, node: str) -> None:
    """The kernel continues as if its lease were still valid."""
    _pause(bed, node)
    bed.lasting.enter_context(guest_clock.stopped(bed.cluster, node))


def _pause_with_failing_device(bed: Testbed, node: str) -> None:
    """The device passes its checks, and is out of order when it is needed."""
    cluster = bed.cluster
    fence.install(cluster.lab)
    bed.outlasting.callback(fence.set_fault, cluster.lab.name, None)
    bed.outlasting.callback(cluster.everywhere, "sh", "-ec", 'rm "$0"; sync -f /', fence.DEVICE)
    cluster.wait_devices()
    cluster.everywhere("sync")
    fence.set_fault(cluster.lab.name, fence.Fault.FAIL)
    _pause_with_clock(bed, node)


def _paused(name: str, inject: Callable[[Testbed, str], None]) -> Kind:
    return Kind(name=name, inject=inject, effect_sec=0, applies_to=lambda one: one.is_virtual, is_pause=True)


def _cut_all(bed: Testbed, _node: str) -> None:
    """The members reach neither each other nor the array."""
    for node, other in combinations(bed.cluster.lab.state.nodes, 2):
        bed.cluster.lab.cut(node, other)


def _partition(bed: Testbed, node: str) -> None:
    """The clients still reach both sides."""
    for other in (other for other in NODES if other != node):
        bed.cluster.lab.cut(node, other, only=_CLUSTER_NETWORK)


def _cut_storage(bed: Testbed, node: str) -> None:
    for other in (other for other in bed.cluster.lab.state.nodes if other != node):
        bed.cluster.lab.cut(node, other, only=_STORAGE_NETWORK)


def _cut_both(bed: Testbed, node: str) -> None:
    _cut_storage(bed, node)
    _partition(bed, node)


def _cut_link(bed: Testbed, _node: str) -> None:
    """Both servers still reach the witness. PostgreSQL replicates through the cluster's network."""
    is_standby = isinstance(bed.recipe.disk, Standby)
    bed.cluster.lab.cut(*SERVERS, only=_CLUSTER_NETWORK if is_standby else _STORAGE_NETWORK)


def _cut_link_then_power(bed: Testbed, node: str) -> None:
    _cut_link(bed, node)
    if not (bed.serves() and bed.serves(after=_ALONE_SEC)) or bed.server() != node:
        raise LabError(f"{node} did not continue without its replication link")
    bed.cluster.cut_power(node)


def _move(bed: Testbed, node: str) -> None:
    bed.follow("Switch over")
    if bed.has_file_system(node) and bed.server() == node:
        raise LabError(f"the file system has not left {node}")


def _reboot(bed: Testbed, node: str) -> None:
    """The lab keeps the node off until the repair."""
    bed.cluster.run(node, "systemctl", "--no-block", "reboot")
    bed.require(lambda: not bed.cluster.lab.is_on(node), f"{node} has shut down")


def _cycle_all(bed: Testbed, _node: str) -> None:
    for node in NODES:
        bed.cluster.cut_power(node)
    bed.cluster.power_on()


KINDS: Final = (
    Kind(name="move", inject=_move, effect_sec=0),
    Kind(
        name="power",
        inject=lambda bed, node: bed.cluster.cut_power(node),
        effect_sec=0,
        applies_to=lambda _: True,
    ),
    Kind(name="partition", inject=_partition),
    Kind(name="storage-network", inject=_cut_storage, applies_to=_moves_a_mount),
    Kind(name="both-networks", inject=_cut_both, applies_to=_moves_a_mount),
    Kind(name="link", inject=_cut_link, applies_to=lambda one: isinstance(one.disk, Standby)),
    Kind(
        name="link-then-power",
        inject=_cut_link_then_power,
        effect_sec=0,
        leaves_current_copy=False,
        applies_to=_is_replicated,
    ),
    Kind(
        name="vanished-disk",
        inject=lambda bed, node: bed.recipe.disk.remove(bed.cluster, node),
        applies_to=_moves_a_mount,
    ),
    Kind(
        name="hung-disk",
        inject=lambda bed, node: bed.recipe.disk.hang(bed.cluster, node),
        applies_to=_can_hang_alone,
    ),
    Kind(
        name="reboot",
        inject=_reboot,
        effect_sec=0,
        applies_to=lambda one: one.is_local or not one.waits_for_return,
    ),
    Kind(name="power-all", inject=_cycle_all, effect_sec=0, applies_to=_moves_a_mount),
    _paused("paused", _pause),
    _paused("paused-clock", _pause_with_clock),
    _paused("paused-failing-device", _pause_with_failing_device),
    Kind(
        name="whole-network",
        inject=_cut_all,
        effect_sec=_OUTAGE_SEC,
        leaves_current_copy=False,
        # Any other mount that hangs needs the reset: only that frees it for a successor.
        applies_to=lambda one: one.is_local or is_reserved(one),
        is_outage=True,
    ),
)
