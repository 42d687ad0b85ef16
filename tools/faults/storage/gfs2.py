# SPDX-License-Identifier: LGPL-2.1-or-later
"""The trials of examples/gfs2, in which all three nodes append to the same files.

In the other recipes a single node has the file system, so they share only the verdict with these.
"""

import contextlib
import os
import re
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from faults.storage import gfs2_client
from faults.storage.verdict import Trial
from harness import gfs2, packages
from harness.cluster import NODES, Cluster, at_once, boot, clock
from synod.base.errors import SynodError
from synod.base.usec import USEC_PER_SEC
from synod.lab.process import wait_until

NAME: Final = "gfs2"
TRIALS: Final = 30
_CLIENT: Final = Path(gfs2_client.__file__).read_text(encoding="utf-8")
_RECORDS: Final = 6
"""How many further records show that a node is writing."""
_UNCORRECTED: Final = 4
"""An exit status of fsck(8)."""
_STATFS: Final = re.compile(r"The statfs file is wrong:.*?The statfs file was not fixed\.", re.DOTALL)
_PROGRESS: Final = re.compile(
    r"Initializing fsck|Validating resource group index\.|Level 1 resource group check: .*|"
    r"\(level 1 passed\)|Starting \w+|Reconciling bitmaps\.|\w+ completed in [\d.]+s|fsck\.gfs2 complete|"
    r"\d+ percent complete\."
)
_POLL_SEC: Final = 0.1


@dataclass(frozen=True, kw_only=True)
class Fault:
    """``inject`` gets the victim and another node. It returns the nodes that must go on writing."""

    name: str
    inject: Callable[[Cluster, str, str], list[str]]


def _others(victim: str) -> list[str]:
    return [node for node in NODES if node != victim]


def _power(cluster: Cluster, victim: str, _: str) -> list[str]:
    cluster.cut_power(victim)
    return _others(victim)


def _partition(cluster: Cluster, victim: str, _: str) -> list[str]:
    for other in _others(victim):
        cluster.lab.cut(victim, other)
    return _others(victim)


def _second_failure(cluster: Cluster, victim: str, second: str) -> list[str]:
    """The second node fails as soon as its kernel has begun the recovery. That ends the quorum."""
    watcher = cluster.begin(
        second, "sh", "-c", "{ dmesg --follow-new & } | grep -q 'dlm: data: dlm_recover '"
    )
    cluster.cut_power(victim)
    cluster.finish(watcher, gfs2.WAIT_SEC)
    cluster.cut_power(second)
    return []


def _kill(*units: str) -> Callable[[Cluster, str, str], list[str]]:
    def inject(cluster: Cluster, victim: str, second: str) -> list[str]:
        at_once(
            lambda node: cluster.ok(node, "systemctl", "kill", "--signal=KILL", *units), (victim, second)
        )
        return list(NODES)

    return inject


def _kill_in_recovery(cluster: Cluster, victim: str, second: str) -> list[str]:
    cluster.cut_power(victim)
    cluster.wait(lambda: cluster.states(second)[victim] == "fenced", f"{victim} is fenced", poll=_POLL_SEC)
    cluster.ok(second, "systemctl", "kill", "--signal=KILL", "synod-dlm.service")
    return _others(victim)


FAULTS: Final = (
    Fault(name="power", inject=_power),
    Fault(name="partition", inject=_partition),
    Fault(name="second-failure", inject=_second_failure),
    Fault(name="killed-daemon", inject=_kill("synod-dlm.service")),
    Fault(
        name="killed-services", inject=_kill("synod.service", "synod-groups.service", "synod-bus.service")
    ),
    Fault(name="killed-in-recovery", inject=_kill_in_recovery),
)


@contextlib.contextmanager
def installed(deb: Path) -> Iterator[Cluster]:
    """Boot a lab with the default settings and no fence device. ``deb`` is the package synod."""
    package = deb.with_name(deb.name.replace("synod_", "synod-dlm_"))
    options = {
        "release": "trixie",
        "deb": package,
        "packages": packages.GFS2,
        "setup": packages.only_daemons(),
    }
    with boot(f"gfs{os.getpid()}", kernel=True, **options) as cluster:
        gfs2.install(cluster)
        yield cluster


def play(cluster: Cluster, fault: Fault, number: int) -> Trial:
    """Play the trial with this number. A step that fails ends it, and is recorded as its error."""
    trial, turn = Trial(recipe=NAME, kind=fault.name), number + number // len(FAULTS)
    with tempfile.TemporaryDirectory() as name:
        outputs = {node: Path(name, node) for node in NODES}
        try:
            with _appending(cluster, outputs, f"{number}a"):
                if not _do_write(outputs, list(NODES)):
                    raise SynodError("the nodes did not write before the fault")
                since = clock()
                if survivors := fault.inject(cluster, NODES[turn % 3], NODES[(turn + 1) % 3]):
                    trial.serves_during = _do_write(outputs, survivors)
                    trial.pause_sec = (clock() - since) / USEC_PER_SEC
                    trial.silent = [node for node in cluster.on() if node not in survivors]
                else:
                    trial.leaves_current_copy = trial.serves_during = False
                cluster.lab.heal()
                _repair(cluster)
            with _appending(cluster, outputs, f"{number}b"):
                trial.serves_after = _do_write(outputs, list(NODES))
            _check(cluster, outputs, trial)
        except SynodError as error:
            trial.error = str(error)
    return trial


def _repair(cluster: Cluster) -> None:
    """A node that has lost the quorum resets itself, and the lab leaves it off."""

    def is_whole() -> bool:
        with contextlib.suppress(SynodError):
            cluster.power_on()
            return cluster.is_settled() and all(gfs2.is_mounted(cluster, node) for node in NODES)
        return False

    cluster.wait(is_whole, "all nodes have the file system again", 3 * gfs2.WAIT_SEC, poll=1)


@contextlib.contextmanager
def _appending(cluster: Cluster, outputs: dict[str, Path], word: str) -> Iterator[None]:
    cluster.everywhere("touch", gfs2_client.SWITCH)
    children = []
    try:
        for node, path in outputs.items():
            with path.open("a") as file:
                argv = ("python3", "-ISc", _CLIENT, gfs2.DIRECTORY, f"{node}-{word}")
                children.append(cluster.lab.popen(node, argv, stdout=file))
        yield
        cluster.everywhere("rm", "-f", gfs2_client.SWITCH)
        cluster.wait(lambda: all(child.poll() is not None for child in children), "the clients have ended")
    finally:
        for child in children:
            child.kill()
            child.wait(cluster.command_sec)


def _acknowledged(path: Path) -> list[str]:
    return path.read_text(encoding="utf-8").split("\n")[:-1]


def _do_write(outputs: dict[str, Path], nodes: list[str]) -> bool:
    goals = {node: len(_acknowledged(outputs[node])) + _RECORDS for node in nodes}

    def have_written() -> bool:
        return all(len(_acknowledged(outputs[node])) >= goal for node, goal in goals.items())

    return wait_until(have_written, timeout=gfs2.WAIT_SEC, poll=_POLL_SEC)


def complaints(status: int, output: str) -> list[str]:
    """Return what fsck.gfs2(8) has found, except for wrong counters of df(1).

    Linux 7.2.7 loses changes of those after the replay of a journal, also under dlm_controld; see
    tools/findings/gfs2-replay-loses-statfs-changes.sh.
    """
    rest, drifts = _STATFS.subn("", output)
    lines = [line for line in map(str.strip, rest.splitlines()) if line and not _PROGRESS.fullmatch(line)]
    return lines or ([f"exit status {status}"] if status != (_UNCORRECTED if drifts else 0) else [])


def _check(cluster: Cluster, outputs: dict[str, Path], trial: Trial) -> None:
    """Unmount everywhere, so that the checker can run, and so that the records then come from the disk."""
    gfs2.follow(cluster, "Stop")
    trial.left_on = [node for node in NODES if gfs2.is_mounted(cluster, node)]
    gfs2.activate(cluster, "node1")
    checked = cluster.run("node1", "sh", "-c", "fsck.gfs2 -n /dev/shared/data 2>&1")
    gfs2.follow(cluster, "Start")
    files = (f"{gfs2.DIRECTORY}/{kind}" for kind in gfs2_client.KINDS)
    stored = Counter(cluster.ok("node1", "cat", *files).replace("\0", "\n").split())
    records = [record for path in outputs.values() for record in _acknowledged(path)]
    doubled = [f"{record} is stored twice" for record in records if stored[record] > 1]
    trial.damage = "; ".join([*complaints(checked.returncode, checked.stdout), *doubled][:3])
    trial.lost = {place for place, record in enumerate(records) if not stored[record]}
    trial.acknowledged, trial.is_compared = len(records), True
