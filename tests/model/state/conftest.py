# SPDX-License-Identifier: LGPL-2.1-or-later
"""A fixture with the log of a newly founded cluster."""

import pytest

from synod.model.commands import AddToken, NodeState, SetNode
from tests.model.state.helpers import DB_SPEC, SECRET, WEB_SPEC, A, B, Log, found, join


@pytest.fixture
def log() -> Log:
    """Two nodes online, both with db and web."""
    log = Log()
    log.add(found())
    log.add(AddToken(token="t", secret_hash=SECRET))
    log.add(join(B))
    for node in (A, B):
        log.add(SetNode(node=node, state=NodeState.ONLINE, boot=f"{node}1"))
        log.report(node, DB_SPEC, WEB_SPEC)
    return log
