# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parses and formats the values of the keys of ``[X-Synod]``, which the fields of UnitSpec declare."""

from collections.abc import Callable, Mapping
from typing import Any, Final

from synod.base.usec import Usec, format_span
from synod.config import terms
from synod.config.values import parse_timeout
from synod.early.gating import SHARE_KEYS
from synod.model.spec import HEALTH_INTERVAL_OFF, NEGATION, SPEC_KEYS, keys_of
from synod.model.spec_keys import Syntax


def _format_interval(span: Usec) -> str:
    return "infinity" if span == HEALTH_INTERVAL_OFF else format_span(span)


def _format_wait(span: Usec | None) -> str:
    return "wait" if span is None else f"wait:{format_span(span)}" if span else "move"


_TERMS: Final[dict[Syntax, Callable[[str], Any]]] = {
    Syntax.CONDITIONS: terms.parse_condition,
    Syntax.PREFERENCES: terms.parse_preference,
    Syntax.USES: terms.parse_use,
    Syntax.SPREADS: terms.parse_spread,
    Syntax.AFFINITIES: terms.parse_affinity,
}
"""The parser of one word of a list. A term formats itself."""
_SCALARS: Final[dict[Syntax, tuple[Callable[[str], Any], Callable[[Any], str]]]] = {
    Syntax.BOOLEAN: (terms.parse_yes_no, lambda value: "yes" if value else "no"),
    Syntax.INSTANCES: (terms.parse_instances, lambda count: str(count or "all")),
    Syntax.SCORE: (terms.parse_score, str),
    Syntax.BONUS: (terms.parse_stickiness, str),
    Syntax.TIMEOUT: (parse_timeout, format_span),
    Syntax.INTERVAL: (terms.parse_check_interval, _format_interval),
    Syntax.DELAY: (terms.parse_delay, format_span),
    Syntax.WAIT: (terms.parse_node_shutdown, _format_wait),
    Syntax.COMMAND: (terms.parse_command, str),
    Syntax.ATTRIBUTE: (terms.parse_node_check, str),
}
"""The parser and the formatter of a single value."""

LIST_KEYS: Final = keys_of(Syntax.UNITS, Syntax.NODES, Syntax.TICKETS)
"""Key -> field of UnitSpec, for the keys that take a list of names."""
TERM_KEYS: Final = keys_of(*_TERMS)
"""The same for the keys that take a list of terms."""
SCALAR_KEYS: Final = {key: one.field for key, one in SPEC_KEYS.items() if one.default != ()}
"""The same for the keys whose last assignment wins."""
NODE_KEYS: Final = tuple(keys_of(Syntax.NODES))
"""The keys that name nodes."""
UNIT_KEYS: Final = tuple(keys_of(Syntax.UNITS, Syntax.AFFINITIES))
"""The keys that name units."""
KEYS: Final = (*SPEC_KEYS, "Address")
"""Address= has no field: it adds to the dependencies (early/address/owner.py)."""

SYSTEMD_KEYS: Final = ("JoinsNamespaceOf", "RequiresMountsFor", "WantsMountsFor")
"""Dependencies of systemd.unit(5) that are not supported across nodes."""
HOMES: Final = (
    ("Unit", ("Description", "Documentation", "DefaultDependencies")),
    (
        "Service",
        (
            "Type",
            "User",
            "Group",
            "Environment",
            "EnvironmentFile",
            "WorkingDirectory",
            "Restart",
            "RestartSec",
            "TimeoutStartSec",
            "TimeoutStopSec",
            "KillMode",
            "RemainAfterExit",
        ),
    ),
    ("Install", ("WantedBy", "RequiredBy", "Also", "Alias")),
)
"""systemd's keys, by section, that end up in [X-Synod] when that header is inserted above them."""


def parse_value(key: str, text: str) -> Any:
    """Parse a single value, or a word of a list of terms. Raises ValueError with a message for the user."""
    syntax = SPEC_KEYS[key].syntax
    if isinstance(syntax, Syntax):
        return _TERMS[syntax](text) if syntax in _TERMS else _SCALARS[syntax][0](text)
    return terms.parse_count(syntax, text) if isinstance(syntax, range) else terms.parse_word(syntax, text)


def format_value(key: str, value: Any) -> str:
    """Format the value of a key's field as in a unit file."""
    syntax = SPEC_KEYS[key].syntax
    if isinstance(syntax, Syntax):
        return _SCALARS[syntax][1](value) if syntax in _SCALARS else " ".join(map(str, value))
    words = () if isinstance(syntax, range) else syntax.items()
    return next((word for word, meant in words if meant == value), str(value))


def assignments(spec: Mapping[str, Any]) -> dict[str, str]:
    """Return the value of each key as it would be written in a unit file. Defaults are included.

    ``spec`` has the fields of UnitSpec, with the items of lists as text. An empty value is omitted, and
    so is a key whose field an agent of another version lacks.
    """
    fields = LIST_KEYS | TERM_KEYS | SCALAR_KEYS
    values = {key: spec[field] for key, field in fields.items() if field in spec}
    shares = {terms.split_share(text)[1]: text for text in spec.get("shares", ())}
    values |= {key: [shares.get(one, one) for one in values[key]] for key in SHARE_KEYS if key in values}
    if absent := spec.get("absent_tickets"):
        values["Ticket"] = [*values["Ticket"], *(NEGATION + one for one in absent)]
    if spec.get("is_floating"):
        values["Instances"] = 1
    found = {key: format_value(key, value) for key, value in values.items()}
    if spec.get("fences_without_ticket"):
        found["LossPolicy"] = "fence"
    return {key: text for key, text in found.items() if text}
