# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node's score for a unit, in the shape that ``synodctl why --json`` prints."""

from synod.api.replies import NodeScore
from synod.planner.units.score import Score


def as_data(score: Score, *, is_placed: bool) -> NodeScore:
    """Return a node's score, its reasons, and in "blocked" why it is ruled out ("" if it is not)."""
    return {
        "score": score.points,
        "reasons": [{"points": reason.points, "text": reason.text} for reason in score.reasons],
        "blocked": "; ".join(reason.text for reason in score.obstacles),
        "placed": is_placed,
    }
