# SPDX-License-Identifier: LGPL-2.1-or-later
"""One trial: inject a fault, watch the client and the kernels, repair, and check the disk and the data.

A good trial leaves the cluster as it found it, so that the next one can use the same lab. The run never
tells Synod of a fault or of its repair.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from faults.storage.disks import SERVERS
from faults.storage.kinds import Kind, is_reserved
from faults.storage.testbed import BACK_SEC, Testbed
from faults.storage.verdict import Trial, longest_pause, missing
from harness.cluster import at_once, clock
from synod.base.errors import SynodError
from synod.base.usec import USEC_PER_SEC
from synod.lab.process import LabError

_WRITE_SEC: Final = 2.0
"""How long the client writes before a fault, and after a takeover."""
_STALE_SEC: Final = 35.0
"""The wait for a takeover that must not happen: more than twice as long as one after a power loss takes."""
# As a container with a volume does, this process keeps the file system after an unmount by systemd.
_JOB: Final = 'while date >>"$1"; do sync "$1"; sleep 0.2; done'
_JOB_UNIT: Final = "private-namespace.service"


def play(bed: Testbed, kind: Kind, *, has_namespace: bool) -> Trial:
    """Play a trial. A step that fails ends it, and is recorded as its error."""
    recipe = bed.recipe
    trial = Trial(
        recipe=recipe.name,
        kind=kind.name,
        has_namespace=has_namespace and bool(recipe.directory),
        leaves_current_copy=(kind.leaves_current_copy and not recipe.waits_for_return)
        or (kind.is_outage and recipe.is_local),
        is_pause=kind.is_pause,
    )
    begin = clock()
    try:
        victim = _prepare(bed, has_namespace=trial.has_namespace)
        _inject(bed, kind, victim, trial)
        _repair(bed, victim, trial)
        _check(bed, trial)
    except SynodError as error:
        trial.error = str(error)
    trial.duration_sec = (clock() - begin) / USEC_PER_SEC
    trial.acknowledged = sum(write.end >= begin for write in bed.writer.writes())
    trial.lock_grants = bed.count_answers("granted")
    return trial


def _prepare(bed: Testbed, *, has_namespace: bool) -> str:
    """Return the node that has the file system."""
    bed.wait_redundant()
    victim = bed.server()
    if has_namespace:
        job = ("unshare", "--mount", "sh", "-c", _JOB, "sh", f"{bed.recipe.directory}/job")
        options = ("--collect", "--expand-environment=no", f"--unit={_JOB_UNIT}")
        bed.cluster.ok(victim, "systemd-run", *options, *job)
    if not bed.serves(after=_WRITE_SEC):
        raise LabError("the service was down before the fault")
    if has_namespace and bed.cluster.systemctl(victim, "is-active", _JOB_UNIT) != 0:
        raise LabError(f"{victim}: {_JOB_UNIT} has ended before the fault")
    return victim


def _inject(bed: Testbed, kind: Kind, victim: str, trial: Trial) -> None:
    since = clock()
    kind.inject(bed, victim)
    within = BACK_SEC if trial.leaves_current_copy else _STALE_SEC
    trial.serves_during = bed.serves(after=kind.effect_sec, within=within)
    if kind.is_outage:
        trial.reset = [node for node in bed.cluster.members if not bed.cluster.lab.is_on(node)]
    if not trial.serves_during:
        return
    trial.pause_sec = longest_pause(bed.writer.writes(), since)
    # A node keeps a reserved mount that it cannot stop. Only the array can tell whether that could write.
    is_shut_out = kind.is_pause or (is_reserved(bed.recipe) and bed.has_file_system(victim) is not False)
    asked = [node for node in SERVERS if not (is_shut_out and node == victim)]
    answers = dict(zip(asked, at_once(bed.has_file_system, asked), strict=True))
    trial.mounted_on = [node for node, answer in answers.items() if answer]
    if is_shut_out and bed.recipe.disk.is_open_to(bed.cluster, victim):  # its kernel has it too
        trial.mounted_on = sorted((*trial.mounted_on, victim))
    trial.silent = [node for node, answer in answers.items() if answer is None]
    trial.serves_during = bed.serves(after=_WRITE_SEC)
    _compare(bed, trial)


def _repair(bed: Testbed, victim: str, trial: Trial) -> None:
    cluster = bed.cluster

    def is_back() -> bool:
        """A node that was paused may reset itself at any moment until it is online again."""
        with suppress(LabError):
            cluster.power_on([node for node in cluster.members if not cluster.lab.is_on(node)])
            return cluster.is_settled()
        return False

    cluster.lab.heal()
    if not trial.is_pause:
        bed.recipe.disk.restore(cluster, victim)
    bed.lasting.close()
    if trial.is_pause:
        bed.require(is_back, "all nodes are online")
    else:
        cluster.power_on([node for node in cluster.members if not cluster.lab.is_on(node)])
        cluster.settle()
    bed.outlasting.close()
    trial.serves_after = bed.serves(after=_WRITE_SEC)
    if trial.serves_after and bed.server() != victim:
        bed.recipe.disk.rejoin(cluster, victim)


def _check(bed: Testbed, trial: Trial) -> None:
    recipe = bed.recipe
    if trial.serves_after and not trial.lost:  # copies that have diverged never become equal
        bed.wait_redundant()
    nodes = recipe.checker_nodes or (bed.server(),)
    if recipe.directory:
        _check_stopped(bed, nodes, trial)
    else:
        trial.damage = _damage(bed, nodes)
    _compare(bed, trial)
    trial.is_compared = True
    if recipe.contender:
        before = bed.count_answers("refused")
        bed.require(lambda: bed.count_answers("refused") > before, "the second client is refused the lock")


def _check_stopped(bed: Testbed, nodes: Sequence[str], trial: Trial) -> None:
    """Stop the service, so that the checker can run, and so that the data comes from the disk afterwards."""
    bed.follow("Stop")
    answers = zip(SERVERS, at_once(bed.has_file_system, SERVERS), strict=True)
    trial.left_on = [node for node, answer in answers if answer is not False]
    at_once(lambda node: bed.cluster.systemctl(node, "stop", _JOB_UNIT), SERVERS)
    trial.damage = _damage(bed, nodes)
    bed.follow("Start")
    if not bed.serves():
        raise LabError("the service acknowledges nothing after a stop and a start")


def _damage(bed: Testbed, nodes: Sequence[str]) -> str:
    script = f"exec 2>&1; {bed.recipe.checker}"
    results = at_once(lambda node: bed.cluster.run(node, "sh", "-ec", script), nodes)
    return " ".join(
        f"status {done.returncode}: {' '.join(done.stdout.split())}" for done in results if done.returncode
    )


def _compare(bed: Testbed, trial: Trial) -> None:
    writes = bed.writer.writes()  # first, because the client goes on
    trial.lost |= missing(writes, bed.stored())
