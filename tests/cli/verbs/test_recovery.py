# SPDX-License-Identifier: LGPL-2.1-or-later
"""What synodctl itself checks and prints for ``restore`` and ``recover``."""

from base64 import b64encode
from pathlib import Path
from string import ascii_lowercase

import pytest

from synod.agent.recovery.verbs import preview
from synod.api.replies import Consequences, Status
from synod.base.ids import UnitName
from synod.base.node_map import NodeMap
from synod.host.paths import Paths
from synod.host.unit_files import replace
from synod.model.commands import NodeState
from synod.model.rows import NodeRow, Row
from synod.model.snapshot import encode_state
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from tests.api.examples import complete
from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final
from tests.cli.verbs.files.test_plan import NODE, about_to_move, answer, write

PLAIN = b"[Service]\nExecStart=/bin/true\n"


@pytest.mark.parametrize(
    ("old", "is_running", "status"),
    [(PLAIN, True, 12), (PLAIN, False, 0), (PLAIN + b"[X-Synod]\n", True, 0)],
)
def test_a_restore_keeps_the_annotation_of_a_running_unit(
    agent: ScriptedAgent, synodctl: Synodctl, root: Path, *, old: bytes, is_running: bool, status: int
) -> None:
    replace(Paths(root=root), {"db.service": PLAIN + b"[X-Synod]\nPriority=1\n"})
    files = final(data=complete(Consequences, {"files": {"db.service": b64encode(old).decode()}}))
    agent.answers(
        final(data=complete(Status, {"quorate": True})),
        files,
        about_to_move() if is_running else answer(),
        final(data={"changes": 1}),
    )
    ran = synodctl("restore", "--yes", write(root, "backup", ""))
    assert ran.status == status
    assert ("would lose its annotation" in ran.err) == ("confirmed" not in str(agent.heard)) == bool(status)


def cluster_with(letters: str) -> ClusterState:
    """Return a cluster in which each letter stands for a distributed unit with 1,000 dependencies."""
    state, wanted = ClusterState(), tuple(UnitName(f"s{place}.service") for place in range(1000))
    state.nodes[NODE] = NodeRow(name=NODE, address="a", port=1, fingerprint="f", state=NodeState.ONLINE)
    for unit in (UnitName(f"{letter}.service") for letter in letters):
        spec = UnitSpec(unit=unit, wants=wanted)
        state.rows[unit] = Row(unit=unit, spec=spec, reports=NodeMap({NODE: state.specs.add(spec)}))
        state.files.contents[unit] = PLAIN + f"[X-Synod]\nWants={' '.join(wanted)}\n".encode()
    return state


@pytest.mark.parametrize(
    ("lost", "status"),
    [("A", 0), ("AB", 6), ("ABC", 0)],
    ids=["up to the limit", "above it together with a newer unit", "a backup of a larger cluster"],
)
def test_a_restore_keeps_the_limits_of_a_cluster(
    agent: ScriptedAgent, synodctl: Synodctl, root: Path, lost: str, status: int
) -> None:
    Paths(root=root).state.mkdir(parents=True)
    common = ascii_lowercase[:18]
    state = cluster_with(common + "Z")
    agent.answers(
        final(data=complete(Status, {"quorate": True})),
        final(data=preview(state, cluster_with(common + lost), "A backup.")),
        final(data={"node": NODE, "image": b64encode(encode_state(state)).decode(), "active": []}),
        final(data={"changes": 1}),
    )
    ran = synodctl("restore", "--yes", write(root, "backup", ""))
    assert ran.status == status
    is_named = "21000 dependencies, but the limit of a cluster is 20000" in ran.err
    assert is_named == ("confirmed" not in str(agent.heard)) == bool(status)


def test_a_recovery_ends_with_the_remaining_steps(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    begun = final(data={"generation": 7, "steps": ["run: synodctl resume"]})
    agent.answers(
        final(data=complete(Consequences, {})),
        begun,
        final(data=complete(Status, {"generation": 7, "quorate": True})),
    )
    assert synodctl("recover", "--force", "--yes").err.endswith("run: synodctl resume\n")
