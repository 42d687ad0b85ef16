# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl site push`` and ``diff``, from the publisher's files to the receiver's."""

import os
import subprocess
import sys
from base64 import b64encode
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from synod.base.errors import RefusedError
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName, UnitName
from synod.base.node_map import NodeMap
from synod.cli.verbs.sites.push_message import Push, decode_push, encode_push
from synod.cli.verbs.sites.push_tree import staged
from synod.host.paths import Paths
from synod.model.commands import Desired, MirrorTicket, RestoreDesired
from synod.model.files.store import FileChange
from synod.model.rows import NodeRow, Row
from synod.model.sites.registry import Registry, Site
from synod.model.snapshot import encode_state
from synod.model.spec import UnitSpec
from tests.cli.scripted_agent import Ran, Synodctl
from tests.cli.verbs.sites.push_sites import OneNodeSite
from tests.paths import SRC

pytestmark = pytest.mark.slow

PLAIN = "[Service]\nExecStart=/bin/true\n"
TICKET = "[X-Synod]\nTicket=main\n"
DB, NEW_DB = PLAIN + TICKET, f"{PLAIN}Nice=1\n{TICKET}"
OWN = "db.service.d/site.conf"


@dataclass
class Pair:
    north: OneNodeSite
    south: OneNodeSite
    synodctl: Synodctl
    tenure: int = 0

    def grant(self, holder: OneNodeSite) -> None:
        self.tenure += 1
        for site in self.north, self.south:
            site.commit(
                MirrorTicket(
                    ticket="main", holder=holder.name, tenure=self.tenure, is_granted=site is holder
                )
            )

    def run(self, site: OneNodeSite, *words: str) -> Ran:
        site.enter()
        return self.synodctl("site", *words, "south" if site is self.north else "north")

    def push(self, site: OneNodeSite, *options: str) -> list[str]:
        ran = self.run(site, "push", *options)
        assert ran.status == 0, ran.err
        return ran.out.splitlines()

    def refusal(self, site: OneNodeSite, *options: str) -> str:
        other = self.south if site is self.north else self.north
        before = other.files(), encode_state(other.state)
        ran = self.run(site, "push", *options)
        assert ran.status
        assert (other.files(), encode_state(other.state)) == before
        (line,) = ran.err.splitlines()
        return line

    def unsent(self) -> Push:
        self.run(self.north, "diff")
        push = decode_push(self.north.sent[-1], "north", self.north.authority.certificate_pem, "south")
        return replace(push, is_dry=False)


@pytest.fixture
def pair(root: Path, synodctl: Synodctl) -> Iterator[Pair]:
    """Two sites that subscribe to each other. north holds the ticket, and has db.service."""
    sites: dict[str, OneNodeSite] = {}
    sites |= {name: OneNodeSite(name, Paths(root=root / name), sites) for name in ("north", "south")}
    listed = tuple(Site(name=name, ca=site.authority.certificate_pem) for name, site in sites.items())
    made = Pair(sites["north"], sites["south"], synodctl)
    try:
        for name, site in sites.items():
            site.state.sites = replace(site.state.sites, name=name, registry=Registry(sites=listed))
            assert made.run(site, "subscribe").status == 0
        made.grant(made.north)
        made.north.apply({"db.service": DB})
        yield made
    finally:
        for site in sites.values():
            site.agent.close()


def start(site: OneNodeSite, unit: str) -> None:
    site.commit(RestoreDesired(started=(UnitName(unit),), stopped=()))


def wants(pattern: str, count: int) -> str:
    return "".join(f"Wants={pattern.format(place)}.service\n" for place in range(count))


def test_a_push_keeps_the_receiver_within_the_limits_of_a_cluster(pair: Pair) -> None:
    """Another node of south has 19,990 dependencies, and each instance of its template adds one."""
    pair.south.apply({"t@.service": f"{PLAIN}[X-Synod]\nWants=s0.service\n"})
    state, other = pair.south.state, NodeName("south2")
    state.nodes[other] = NodeRow(name=other, address="a", port=1, fingerprint="g")
    for place, count in enumerate((*[999] * 20, 10)):
        unit = UnitName(f"a{place}.service")
        spec = UnitSpec(unit=unit, before=tuple(UnitName(f"x{one}.service") for one in range(count)))
        state.rows[unit] = Row(unit=unit, spec=spec, reports=NodeMap({other: state.specs.add(spec)}))
    for lines, count in (wants("s{}", 11), 20001), (wants("t@{}", 6), 20002):
        pair.north.apply({"db.service": DB + lines})
        assert f"{count} dependencies, but the limit of a cluster is 20000" in pair.refusal(pair.north)
    pair.north.apply({"db.service": DB + wants("s{}", 10)})
    pair.push(pair.north)
    pair.north.apply({"db.service": None, "renamed.service": DB + wants("s{}", 10)})
    assert "remove db.service" in "\n".join(pair.push(pair.north))


def test_an_absent_node_prevents_the_first_annotation_of_a_package_unit(pair: Pair) -> None:
    for site in pair.north, pair.south:
        vendor = site.paths.root / "usr/lib/systemd/system/mail.service"
        vendor.parent.mkdir(parents=True, exist_ok=True)
        vendor.write_text(PLAIN)
    absent = NodeName("south2")
    pair.south.state.nodes[absent] = NodeRow(name=absent, address="a", port=1, fingerprint="g")
    pair.push(pair.north)
    pair.north.apply({"mail.service.d/cluster.conf": TICKET})
    assert "'mail.service' could run a second time on south2" in pair.refusal(pair.north)


def test_a_push_has_the_units_that_depend_on_the_ticket(pair: Pair) -> None:
    shared = {
        "db.service.d/limits.conf": "[Service]\nNice=1\n",
        "web.service": f"{DB}Requires=db.service\nAfter=db.service\n",
        "part.service": f"{PLAIN}[Unit]\nPartOf=web.service\n",
        "job@.service": DB,
    }
    own = {"other.service": f"{PLAIN}[X-Synod]\n", "ip.service": PLAIN, "ip.service.d/site.conf": TICKET}
    pair.north.apply(shared | own)
    (pair.north.paths.local_units / "by-hand.service").write_text(DB)
    start(pair.north, "db.service")
    assert "start db.service when the ticket arrives" in pair.push(pair.north)
    assert pair.south.files() == shared | {"db.service": DB, "by-hand.service": DB}
    row = pair.south.state.rows[UnitName("db.service")]
    assert (row.desired, row.grants) == (Desired.STARTED, {})
    assert pair.push(pair.north) == []


def test_quadlet_files_are_selected(pair: Pair) -> None:
    files = {"app.container": b"[Container]\nImage=a\n", "app.container.d/a.conf": TICKET.encode()}
    with staged(pair.south.state, pair.south.node, files | {"app.container.d/site.conf": b"#\n"}) as tree:
        assert tree.dependents("main") == ["app.service"]
        assert tree.files(["app.service"]) == files


def test_own_values_stay_at_their_site_in_both_directions(pair: Pair) -> None:
    north = {"site.env": "ADDRESS=10.0.0.1\nPORT=1\n", OWN: "[Service]\nWorkingDirectory=/n\n"}
    south = {"site.env": "ADDRESS=10.1.0.1\nPORT=1\n", OWN: "[Service]\nWorkingDirectory=/s\n"}
    pair.north.apply(north | {"old.service": DB})
    pair.south.apply(south)
    pair.push(pair.north, "--force")
    ran = pair.run(pair.north, "diff")
    assert (ran.status, ran.out.splitlines()) == (
        0,
        [
            f"keep {OWN}: [Service] WorkingDirectory as '/s' (here: '/n')",
            "keep site.env: ADDRESS as '10.1.0.1' (here: '10.0.0.1')",
        ],
    )
    pair.grant(pair.south)
    pair.south.apply({"db.service": NEW_DB, "old.service": None})
    assert pair.run(pair.south, "diff").status == 10
    changes = ["change db.service: [Service] Nice from unset to '1'", "remove old.service"]
    assert pair.push(pair.south) == changes
    assert pair.north.files() == north | {"db.service": NEW_DB}
    assert pair.south.files() == south | {"db.service": NEW_DB}
    assert b"10.1.0.1" not in b"".join(pair.south.sent)


@pytest.mark.parametrize(
    ("north", "south", "reason"),
    [
        ({"b.service": f"{PLAIN}KillMode=process\n{TICKET}"}, {}, " /etc/systemd/system/b.service:3: "),
        ({"b.service": f"[Service]\nNice=1\n{TICKET}"}, {}, "systemd cannot load it"),
        ({}, {OWN: "[Service]\nKillMode=process\n"}, "[kill-mode]"),
        ({}, {OWN: "[X-Synod]\nTicket=\n"}, "could run at two sites"),
        ({"db.service": f"{DB}Nodes=north1\n"}, {}, "names no node of south"),
        ({"site.env": "A=1\n", "db.service": DB.replace("true", "true ${A}")}, {}, "use $A"),
        ({}, {"db.service": PLAIN}, "would change 'db.service'"),
        ({"b.service.d/a.conf": TICKET}, {"b.service": PLAIN}, "would change 'b.service'"),
        (
            {"a-b.service": DB, "a-.service.d/a.conf": "[Unit]\n"},
            {"a-c.service": PLAIN},
            "change 'a-c.service'",
        ),
        ({"a@.service": DB}, {"a@.service": PLAIN}, "would change 'a@.service'"),
    ],
)
def test_a_bad_push_installs_nothing_even_by_force(
    pair: Pair, north: dict[str, str], south: dict[str, str], reason: str
) -> None:
    pair.north.apply(north | {"good.service": DB})
    pair.south.apply(south)
    assert reason in pair.refusal(pair.north, "--force")


def test_a_dependent_needs_the_ticket_itself(pair: Pair) -> None:
    pair.north.apply({"web.service": f"{PLAIN}[X-Synod]\nRequires=db.service\nAfter=db.service\n"})
    assert "add Ticket=main" in pair.refusal(pair.north, "--force")


def test_a_push_stops_no_unit(pair: Pair) -> None:
    pair.south.apply({"copy.service": f"{PLAIN}[X-Synod]\nConflicts=db.service\n"})
    start(pair.south, "copy.service")
    start(pair.north, "db.service")
    assert "would stop 'copy.service'" in pair.refusal(pair.north)


def test_a_removed_unit_does_not_start_without_its_ticket(pair: Pair) -> None:
    start(pair.north, "db.service")
    pair.push(pair.north)
    pair.south.apply({OWN: "[X-Synod]\nNodes=south1\n"})
    pair.north.apply({"db.service": None})
    assert "start without the ticket" in pair.refusal(pair.north)
    pair.south.commit(RestoreDesired(started=(), stopped=(UnitName("db.service"),)))
    assert pair.push(pair.north) == ["remove db.service"]
    assert list(pair.south.files()) == [OWN]


def test_a_site_that_has_missed_pushes_does_not_undo_them(pair: Pair) -> None:
    pair.grant(pair.south)
    assert "never had this version of 'db.service'" in pair.refusal(pair.south)
    pair.grant(pair.north)
    pair.push(pair.north)
    pair.north.apply({"db.service": NEW_DB})
    pair.grant(pair.south)
    assert "never had this version of 'db.service'" in pair.refusal(pair.south, "--auto")
    pair.push(pair.south, "--force")
    assert pair.north.files() == {"db.service": DB}


def test_changes_by_hand_are_not_lost(pair: Pair) -> None:
    pair.push(pair.north)
    for site in pair.south, pair.north:
        (site.paths.local_units / "db.service").write_text(NEW_DB)
        assert f"was changed on {site.node}" in pair.refusal(pair.north)


def test_a_private_file_is_not_published(pair: Pair) -> None:
    (pair.north.paths.local_units / "db.service").chmod(0o600)
    assert "LoadCredential=" in pair.refusal(pair.north)


def test_the_values_of_private_files_stay_at_the_receiver(pair: Pair) -> None:
    pair.push(pair.north)
    pair.north.apply({"site.env": "A=1\n", OWN: "[Service]\nEnvironment=B=1\n"})
    secret = "[Service]\nEnvironment=B=canary\n"
    pair.south.apply({"site.env": "A=canary\n", OWN: secret, "db.service": DB + secret})
    for path in (one for one in pair.south.paths.root.glob("etc/**/*") if one.is_file()):
        path.chmod(0o600)
    ran = pair.run(pair.north, "diff", "--force")
    assert (ran.status, ran.out.count("private"), "canary" in ran.out + ran.err) == (10, 3, False)


def test_the_receiver_must_have_agreed(pair: Pair) -> None:
    pair.run(pair.south, "subscribe", "--ticket=other")
    assert "no subscription to 'main'" in pair.refusal(pair.north)
    pair.run(pair.south, "unsubscribe")
    assert "synodctl site subscribe north" in pair.refusal(pair.north)


def test_only_the_holder_publishes(pair: Pair) -> None:
    assert "does not hold the ticket 'main'" in pair.refusal(pair.south, "--ticket=main")
    assert (pair.push(pair.south, "--auto"), pair.south.sent) == ([], [])
    data = encode_push(pair.unsent(), pair.north.authority)
    for holder, reason in (pair.south, "only the holder"), (pair.north, "from tenure 1"):
        pair.grant(holder)
        with pytest.raises(RefusedError, match=reason):
            pair.south.receive("north", data)


def test_replayed_and_older_pushes_are_refused(pair: Pair) -> None:
    pair.push(pair.north, "--force")
    pair.north.apply({"db.service": NEW_DB})
    pair.push(pair.north, "--auto")
    older, last = pair.north.sent
    for data in older, last:
        with pytest.raises(RefusedError, match="already taken"):
            pair.south.receive("north", data)


def test_forged_pushes_are_refused(pair: Pair) -> None:
    push, key = pair.unsent(), pair.north.authority

    def with_file(name: str) -> bytes:
        changes = (*push.record.changes, FileChange(name=name, content=PLAIN.encode()))
        return encode_push(replace(push, record=replace(push.record, changes=changes)), key)

    for data, reason in (
        (encode_push(push, pair.south.authority), "signature of north"),
        (encode_push(push, key).replace(b"/bin/true", b"/bin/evil"), "signature of north"),
        (encode_push(push, key)[:-1], "damaged"),
        (encode_push(replace(push, receiver="west"), key), "not a push from north to south"),
        (with_file("site.env"), "own values"),
        (with_file(OWN), "own values"),
        (with_file("../../passwd"), "not the name of a unit file"),
        (with_file("ssh.service"), "no unit of the tickets"),
    ):
        with pytest.raises(RefusedError, match=reason):
            pair.south.receive("north", data)
    assert pair.south.files() == {}


def test_the_receiver_has_one_status_for_definite_errors(pair: Pair) -> None:
    """The agent takes every other status for an unknown outcome."""

    def status(site: str, data: bytes) -> int:
        argv = sys.executable, "-m", "synod", "site", "receive", site
        environment = os.environ | {"PYTHONPATH": str(SRC), "SYNOD_ROOT": str(pair.south.paths.root)}
        return subprocess.run(argv, input=data, env=environment, check=False, timeout=120).returncode

    pair.run(pair.north, "diff")
    push = b64encode(pair.north.sent[-1])
    assert status("north", push) == ExitStatus.SUCCESS
    assert status("west", push) == status("north", b"?") == ExitStatus.REFUSED
