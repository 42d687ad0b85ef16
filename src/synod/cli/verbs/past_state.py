# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl why --at``: reconstructs from this node's log where a unit was placed at an earlier time.

The entries are replayed with the normal state machine. Readiness does not go through the log, so the result
shows where a unit was placed, not whether it was up. The agent is queried only for its applied index.
"""

import re
from base64 import b64encode
from pathlib import Path

from synod.api import methods
from synod.api.problems import require_member
from synod.api.replies import Explanation
from synod.base.errors import NoSuchObjectError, SynodError, UsageError
from synod.base.ids import Index, UnitName
from synod.base.usec import USEC_PER_SEC
from synod.cli.common.options import Session
from synod.cli.common.times import parse_time
from synod.host.paths import Paths
from synod.log.wal.inspect import look_back
from synod.log.wal.times import moment_of, show
from synod.log.wal.wal import FILE
from synod.model.snapshot import encode_state
from synod.model.state import ClusterState
from synod.planner.units.constraints import stands_in_the_way
from synod.planner.units.placer import Placer
from synod.planner.whatif.blockers import current_placement
from synod.planner.whatif.explain import as_data

_ENTRY = re.compile(r"\d{1,8}|\d{16}", re.ASCII)
"""A log index, which has 16 digits after a recovery. A number of 9 to 15 digits is seconds since 1970."""


def recall(session: Session, unit: UnitName, when: str) -> Explanation:
    """Return the data of the agent's reply to ``why``, as of an earlier time or log entry."""
    paths = Paths.from_environment()
    log = next((path / FILE for path in (paths.log, paths.record) if (path / FILE).exists()), None)
    if log is None:
        raise NoSuchObjectError("this node has no log; run this command on a member of the cluster")
    past = look_back(log, parse_when(when), _agreed(session))
    row = past.state.rows.get(unit)
    if row is None:
        raise NoSuchObjectError(f"after entry {past.entry}, {past.state.absence(unit)}")
    table = Placer(past.state, current_placement(past.state, unit)).weigh(row)
    homes = [f"{grant.node}{_since(past.log, grant.epoch)}" for _, grant in sorted(row.grants.items())]
    moment = _since(past.log, past.entry, "")
    return {
        "unit": unit,
        "entry": past.entry,
        "text": f"After entry {past.entry}{moment}: {_text(past.state, unit, homes)}",
        "nodes": {
            name: as_data(score, is_placed=row.grant_on(name) is not None) for name, score in table.items()
        },
        "state": b64encode(encode_state(past.state)).decode("ascii"),
    }


def _since(log: Path, entry: int, word: str = "since ") -> str:
    """Return the time of a log entry in parentheses, or an empty string if the time is unknown."""
    moment = moment_of(log, entry)
    return f" ({word}{show(moment)})" if moment is not None else ""


def parse_when(text: str) -> Index | float:
    """Parse an entry number, a time, or a relative time such as -15min.

    Returns a log index, or seconds since the epoch. Raises UsageError if the text is none of these.
    """
    if _ENTRY.fullmatch(text):
        return Index(int(text))
    try:
        return parse_time(text) / USEC_PER_SEC
    except UsageError as error:
        raise UsageError(f"{error}, or a log entry's number") from None


def _agreed(session: Session) -> int:
    """Return the agent's applied index. Without an agent return 0, so the log's own commit index is used."""
    try:
        return require_member(session.inquire(methods.STATUS).data)["applied_index"]
    except SynodError:
        return 0


def _text(state: ClusterState, unit: UnitName, homes: list[str]) -> str:
    row = state.rows[unit]
    if homes:
        return f"{unit} is placed on {', '.join(homes)}"
    if row.is_floating and row.running_on:
        return f"{unit} was reported on {', '.join(sorted(row.running_on))}"
    if row.spec is not None and not row.spec.is_placed:
        return f"{unit} may run on every node that has it"
    if row.desired is None and row.spec is not None:
        return f"no start of {unit} has been requested yet"
    return stands_in_the_way(state, unit) or f"{unit} is not placed on any node"
