# SPDX-License-Identifier: LGPL-2.1-or-later
"""The terms in which the fields of UnitSpec declare the keys of ``[X-Synod]``.

A declaration is plain data. For each syntax, spec.py has the check of a value, and config/keys.py has the
parser and the formatter.
"""

from collections.abc import Mapping
from dataclasses import field
from enum import Enum, auto
from typing import Any, Final, NamedTuple

from synod.base.codec import SINCE

KEY: Final = "key"
"""The key in a field's metadata for its Key."""


class Syntax(Enum):
    """The form of a key's value, unless it is a number in a range or one of a few words."""

    # Lists of names
    UNITS = auto()
    NODES = auto()
    TICKETS = auto()
    # Lists of terms
    CONDITIONS = auto()
    PREFERENCES = auto()
    USES = auto()
    SPREADS = auto()
    AFFINITIES = auto()
    # Single values
    BOOLEAN = auto()
    INSTANCES = auto()
    SCORE = auto()
    BONUS = auto()
    """A score that is not negative."""
    TIMEOUT = auto()
    """A positive time span."""
    INTERVAL = auto()
    """A positive time span, or infinity."""
    DELAY = auto()
    """A time span that may be 0."""
    WAIT = auto()
    """move (0), wait (None) or wait:TIME."""
    COMMAND = auto()
    ATTRIBUTE = auto()


class Trait(Enum):
    """A fact about a key that several keys share."""

    DEFAULTS = auto()
    """The section [Defaults] of synod.conf(5) may set it."""
    PLACING = auto()
    """It says where an instance runs or when it leaves its node, so it has no effect with Instances=all."""
    OF_LOG = auto()
    """Only the planner or the log can enforce it. A floating unit may not change it, even by [Defaults]."""
    NEED = auto()
    """The unit does not start without the units that it names."""
    ONE_WAY = auto()
    """It does not affect the start of the units that it names."""


class Key(NamedTuple):
    """A key of ``[X-Synod]``, and the field of UnitSpec that it sets."""

    name: str
    syntax: Syntax | range | Mapping[str, object]
    """A range takes its numbers. A mapping takes its words, and gives their values."""
    traits: tuple[Trait, ...]
    default: Any
    field: str = ""


def key(
    name: str,
    syntax: Syntax | range | Mapping[str, object],
    *traits: Trait,
    default: object = (),
    since: int = 1,
) -> Any:
    """Return a field that a key sets. ``since`` is the feature level that has introduced it."""
    metadata = {KEY: Key(name, syntax, traits, default)}
    return field(default=default, metadata={**metadata, SINCE: since} if since > 1 else metadata)
