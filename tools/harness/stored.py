# SPDX-License-Identifier: LGPL-2.1-or-later
"""Records what a release stores, as test data in a new directory of tests/stored/.

    PYTHONPATH=src:tools build/venv/bin/python -m harness.stored COMMIT

The package of that commit runs a cluster in a lab. Its files are recorded twice: in log.tar.xz the log
begins with entry 1, and in snapshot.tar.xz with a snapshot. Each archive has a directory for each node, and
in ``reported`` the output of that release's synodctl. Archives keep the modes, which git does not.
"""

import io
import json
import sys
import tarfile
from collections.abc import Callable
from pathlib import Path
from typing import Final

from harness import builds, command
from synod.base.errors import TimedOutError
from synod.lab.cluster import Lab
from synod.lab.process import wait_until

_ROLES: Final = {"node2": "automatic", "node3": "voter", "node4": "satellite", "node5": "satellite"}
_NODES: Final = ("node1", "node2", "node3", "node4")
"""The members that stay. node5 leaves, which also replaces the gossip key."""
_SLEEP: Final = "[Service]\nExecStart=/bin/sleep infinity\n[X-Synod]\n"
_UNITS: Final = {
    "db": _SLEEP + "Prefer=node2:100\nFailureLimit=5\n",
    "web": _SLEEP + "Requires=db.service\nAfter=db.service\nColocateWith=db.service\n",
    "cache": _SLEEP + "Instances=all\n",
    "idle": _SLEEP,
    "mail": _SLEEP + "Nodes=node1 node4\nPrefer=node4:100\n",
    "broken": "[Service]\nExecStart=/bin/sh -c 'sleep 1; exit 1'\n[X-Synod]\nNodes=node1\nFailureLimit=1\n",
}
_FILES: Final = ("var/lib/synod", "var/lib/synod-fence", "etc/synod/member")
_QUERIES: Final = ("status", "list-nodes", "list-units", "list-tickets", "history")
_WAIT_SEC: Final = 120.0
"""Longer than the takeover from a node that has lost its power."""
_FILLER_NAMES: Final = 1000
"""The node names in an annotation that fills the log. It then takes 60 kB, and compresses well."""


class _Release:
    """A lab whose nodes run one release. It uses only what the synodctl of every release has."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab

    def run(self, script: str, node: str = "node1") -> str:
        return self.lab.exec(node, ("sh", "-ec", script), timeout=_WAIT_SEC).stdout

    def works(self, script: str, node: str = "node1") -> bool:
        return not self.lab.exec(node, ("sh", "-ec", script), timeout=_WAIT_SEC, check=False).returncode

    def has_verb(self, verb: str) -> bool:
        return self.works(f"synodctl {verb} --help")

    def has_applied_all(self) -> bool:
        replies = [json.loads(self.run("synodctl --json=short status", node)) for node in _NODES]
        return len({reply["applied_index"] for reply in replies}) == 1

    def install(self, unit: str, text: str, nodes: tuple[str, ...] = _NODES) -> None:
        for node in nodes:
            self.lab.write(node, f"/etc/systemd/system/{unit}.service", text)
            self.run("systemctl daemon-reload", node)


def _wait(condition: Callable[[], bool], what: str) -> None:
    if not wait_until(condition, timeout=_WAIT_SEC, poll=0.5):
        raise TimedOutError(f"timed out waiting until {what}")


def _found(release: _Release) -> None:
    release.run("synodctl init --name stored")
    for node, role in _ROLES.items():
        token = release.run("synodctl -q token").strip()
        release.run(f"synodctl join node1 --token {token} --role {role}", node)
    release.run("synodctl leave --yes || synodctl leave", "node5")
    release.run("synodctl remove node5")
    for unit, text in _UNITS.items():
        release.install(unit, text)


def _first_history(release: _Release) -> None:
    for unit in ("web", "cache", "idle", "mail"):
        _wait(lambda: release.works(f"synodctl start --wait {unit}.service"), f"{unit} starts")  # noqa: B023
    release.works("synodctl start broken.service")
    release.run("synodctl stop idle.service; synodctl set-attribute node2 rack r7; synodctl drain node3")
    release.run("synodctl set-property Strategy=balanced; synodctl token")
    if release.works("synodctl apply --help | grep -e --all-nodes"):
        release.lab.write("node1", "/root/spread.service", _SLEEP.replace("infinity", "77777"))
        release.run("synodctl apply --all-nodes /root/spread.service")
    _cut_power(release, "node4", "mail", "node1")


def _second_history(release: _Release) -> None:
    release.run("synodctl set-attribute node1 rack r2; synodctl move mail.service node4")
    _wait(lambda: release.works("systemctl is-active mail.service", "node4"), "mail has moved")
    release.run("synodctl token")
    _cut_power(release, "node4", "mail", "node1")


def _cut_power(release: _Release, node: str, unit: str, successor: str) -> None:
    """Boot a node again while it holds a grant, and wait until the unit runs again."""
    release.lab.kill(node)
    release.lab.boot(node)
    script = f"systemctl is-active {unit}.service"
    _wait(lambda: release.works(script, node) or release.works(script, successor), f"{unit} is back")
    _wait(lambda: release.works("systemctl is-active cache.service", node), f"{node} is back")


def _fill_log(release: _Release) -> None:
    """Change a large annotation until every node has made a snapshot."""
    names = " ".join(f"{'n' * 55}{number}" for number in range(_FILLER_NAMES))
    rounds = 0
    while not all(release.works("ls /var/lib/synod/log/*.snapshot", node) for node in _NODES):
        rounds += 1
        release.install("filler", f"{_SLEEP}AvoidNodes={names} round{rounds}\n", ("node1",))
    release.run("rm /etc/systemd/system/filler.service; systemctl daemon-reload")


def _record(release: _Release, path: Path) -> None:
    """Archive the files of the running nodes, and repeat that if the cluster has changed meanwhile."""

    def attempt() -> bool:
        _wait(release.has_applied_all, "all nodes have applied the log")
        queries = [*filter(release.has_verb, _QUERIES), *(f"show {unit}.service" for unit in _UNITS)]
        reported = {
            f"{query.replace(' ', '-')}.json": release.run(f"synodctl --json=pretty {query}").encode()
            for query in queries
        }
        with tarfile.open(path, "w:xz") as archive:
            for name, data in reported.items():
                member = tarfile.TarInfo(f"reported/{name}")
                member.size = len(data)
                archive.addfile(member, io.BytesIO(data))
            for node in _NODES:
                root = Path(release.lab.machine(node).root(release.lab.pid(node)))
                for name in (*_FILES, "root/cluster.backup"):
                    if (root / name).exists():
                        archive.add(root / name, f"{node}/{name}")
        after = json.loads(release.run("synodctl --json=short status"))
        return bool(after["applied_index"] == json.loads(reported["status.json"])["applied_index"])

    if release.has_verb("backup"):
        release.run("rm -f /root/cluster.backup; synodctl backup /root/cluster.backup")
    _wait(attempt, "the cluster is at rest")


def record(deb: Path, directory: Path) -> int:
    """Run a package in a lab, and write the two archives to a directory."""
    directory.mkdir(exist_ok=True)
    with Lab("stored") as lab:
        lab.up(nodes=len(_ROLES) + 1, deb=deb)
        release = _Release(lab)
        _found(release)
        _first_history(release)
        _record(release, directory / "log.tar.xz")
        _fill_log(release)
        _second_history(release)
        _record(release, directory / "snapshot.tar.xz")
    return 0


def main() -> int:
    """Record the commit that the command line names."""
    parser = command.make_parser("stored", "Record what a release stores.", "stored")
    parser.prog = "harness.stored"
    parser.add_argument("commit", help="of the release, with eight digits")
    stored = Path(__file__).parents[2] / "tests" / "stored"
    return command.run(
        parser, lambda given: record(builds.package_of(given.commit, given.output), stored / given.commit)
    )


if __name__ == "__main__":
    sys.exit(main())
