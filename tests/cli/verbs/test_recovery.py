# SPDX-License-Identifier: LGPL-2.1-or-later
"""What synodctl itself checks and prints for ``restore`` and ``recover``."""

from base64 import b64encode
from pathlib import Path

import pytest

from synod.api.replies import Consequences, Status
from synod.host.paths import Paths
from synod.host.unit_files import replace
from tests.api.examples import complete
from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final
from tests.cli.verbs.files.test_plan import about_to_move, answer, write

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


def test_a_recovery_ends_with_the_remaining_steps(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    begun = final(data={"generation": 7, "steps": ["run: synodctl resume"]})
    agent.answers(
        final(data=complete(Consequences, {})),
        begun,
        final(data=complete(Status, {"generation": 7, "quorate": True})),
    )
    assert synodctl("recover", "--force", "--yes").err.endswith("run: synodctl resume\n")
