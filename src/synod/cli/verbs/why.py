# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl why``: explains a unit's placement, and finds the changes that would alter it.

The agent supplies the explanation and a copy of the replicated state. The search for changes runs here,
because it computes many plans, which would delay the agent's heartbeats.
"""

from base64 import b64decode
from collections.abc import Mapping

import click

from synod.api import methods
from synod.api.client import BAD_REPLY, BadReplyError
from synod.api.parameters import UnitParams
from synod.api.reasons import condensed
from synod.api.replies import NodeScore, is_explained
from synod.base.codec import MalformedError
from synod.base.errors import NoSuchObjectError, NotQuorateError
from synod.base.ids import NodeName, UnitName
from synod.cli.common.names import Node
from synod.cli.common.options import Session, data_options, pass_session, request_options
from synod.cli.common.unit_log import print_causes
from synod.cli.verbs.past_state import recall
from synod.cli.verbs.unit import unit_argument
from synod.model.attributes import format_score
from synod.planner.whatif.counterfactual import Answer, Counterfactual, as_sentence, counterfactual
from synod.planner.whatif.dry_run import DryRun


@click.command()
@unit_argument
@click.option(
    "--node",
    type=Node(),
    default=None,
    metavar="NODE",
    help="Show which changes would let the unit run on NODE.",
)
@click.option(
    "--at",
    "when",
    default=None,
    metavar="TIME",
    help="Explain the placement at a past time, or after a log entry.",
)
@request_options
@data_options
@pass_session
def why(session: Session, unit: str, node: str | None, when: str | None) -> None:
    """Explain why a unit runs where it does, or why it is not running, node by node."""
    session.open_pager()
    if when is not None:
        answer = recall(session, UnitName(unit), when)
    else:
        answer = session.query(methods.WHY, UnitParams(unit=unit))
    if not is_explained(answer):
        _print_without_quorum(session, unit, answer["text"])
        raise NotQuorateError("no quorum, so the placement is unknown; ask a node that has the quorum")
    nodes = answer["nodes"]
    if node is not None and node not in nodes:
        raise NoSuchObjectError(f"'{node}' is not a node of this cluster; see: synodctl list-nodes")
    image = answer.pop("state", None)
    least = Answer(found=None, is_proved=False)
    if image is not None:
        with session.output.waiting("the planner"):
            least = _find(image, unit, node)
    if session.output.is_json:
        data = _data(least.found) if least.found is not None else None
        session.output.data({**answer, "counterfactual": data, "proved": least.is_proved})
        return
    session.output.line(condensed(answer["text"]))
    # To move a unit that runs, the least change may be the removal of a rule that protects its data.
    is_wanted = node is not None or not any(row["placed"] for row in nodes.values())
    if is_wanted and (said := as_sentence(least, node, is_past=when is not None)):
        session.output.line(said)
    rows = [_node_row(name, row) for name, row in nodes.items()]
    if rows:
        session.output.line("")
        session.output.table(("NODE", "SCORE", "PLACED", "REASONS"), rows, "node")
        if when is None:
            print_causes(unit, session.output.line)


def _print_without_quorum(session: Session, unit: str, text: str) -> None:
    output = session.output
    if output.is_json:
        output.data({"unit": unit, "text": text, "nodes": {}, "counterfactual": None, "proved": False})
    else:
        output.line(text)


def _find(image: str, unit: str, node: str | None) -> Answer:
    try:
        dry_run = DryRun(b64decode(image, validate=True))
    except (MalformedError, ValueError):
        raise BadReplyError(BAD_REPLY) from None
    return counterfactual(dry_run, UnitName(unit), NodeName(node) if node is not None else None)


def _data(found: Counterfactual) -> Mapping[str, object]:
    constraints = [
        {"text": one.text, "otherwise": one.otherwise, "command": one.verb} for one in found.suggestions
    ]
    return {"node": found.node, "constraints": constraints}


def _node_row(name: str, node: NodeScore) -> tuple[object, ...]:
    """Return a node's table row: its score and the reasons for it, or why the node is ruled out."""
    reasons = [f"{format_score(reason['points'])} {reason['text']}" for reason in node["reasons"]]
    said = node["blocked"] or "; ".join(reasons) or "no preference applies"
    return name, format_score(node["score"]), node["placed"], said
