# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parsers for the values of [X-Synod]: scores, counts, policies, conditions and preferences.

Each parser takes text and returns a value, or raises ValueError with a message for the user. keys.py maps
each syntax to its parser. Source: synod-unit(5).
"""

import re
import shlex
from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from synod.base.ids import UnitName, is_node_name, is_ticket_name, node_name, prefix_length_hint
from synod.base.usec import Usec
from synod.config.specifiers import Host, expand
from synod.config.values import parse_timeout
from synod.early.unit_syntax import parse_boolean
from synod.model.attributes import (
    INFINITY,
    MEASURE,
    NAME,
    Condition,
    Operator,
    Preference,
    assignment_problem,
    is_built_in,
)
from synod.model.placement import AMOUNT_MAX, MOST_MAX, Affinity, Share, Spread, Use
from synod.model.spec import HEALTH_CHECK_LENGTH_MAX, HEALTH_INTERVAL_OFF, INSTANCES_MAX, NEGATION

_SHOWN_MAX: Final = 80
_PROVIDED_MAX: Final = 3
"""Enough for a site, a ticket and an attribute."""
_CONDITION = re.compile(r"([^=!<>]*)(!=|<=|>=|=|<|>)(.*)", re.DOTALL)
_INTEGER = re.compile(r"[+-]?[0-9]{1,7}")
_INFINITE: Final = {"INFINITY": INFINITY, "+INFINITY": INFINITY, "-INFINITY": -INFINITY}


def parse_score(text: str) -> int:
    """Parse an integer from -1000000 to 1000000. INFINITY and -INFINITY stand for these limits."""
    if text in _INFINITE:
        return _INFINITE[text]
    if _INTEGER.fullmatch(text) is None or abs(int(text)) > INFINITY:
        raise ValueError(f"write a number from -{INFINITY} to {INFINITY}, INFINITY or -INFINITY")
    return int(text)


def parse_stickiness(text: str) -> int:
    """Parse a score that is not negative."""
    score = parse_score(text)
    if score < 0:
        raise ValueError("the score must not be negative; write 0 or more")
    return score


def parse_instances(text: str) -> int | None:
    """Parse a number of instances; return None for ``all``."""
    if text == "all":
        return None
    if not _is_count(text, len(str(INSTANCES_MAX))) or not 1 <= int(text) <= INSTANCES_MAX:
        raise ValueError(f"write a number from 1 to {INSTANCES_MAX}, or all")
    return int(text)


def parse_count(allowed: range, text: str) -> int:
    """Parse a number of a range that has no negative numbers."""
    if not _is_count(text, len(str(allowed[-1]))) or int(text) not in allowed:
        raise ValueError(f"write a number from {allowed[0]} to {allowed[-1]}")
    return int(text)


def parse_word(values: Mapping[str, object], text: str) -> object:
    """Return the value of one of a few words."""
    if text not in values:
        *others, last = values
        raise ValueError(f"write {', '.join(others)} or {last}")
    return values[text]


def parse_check_interval(text: str) -> Usec:
    """Parse HealthCheckIntervalSec=."""
    return HEALTH_INTERVAL_OFF if text == "infinity" else parse_timeout(text)


def parse_node_check(text: str) -> str:
    """Check the attribute of NodeCheck=, and return it unchanged."""
    if is_built_in(text):
        raise ValueError("that attribute is built in; choose another name")
    if assignment_problem(text, ""):
        raise ValueError(
            "write the name of an attribute, as in NodeCheck=primary, and the command in HealthCheck="
        )
    return text


def parse_delay(text: str) -> int:
    """Parse a time span that may be 0."""
    return 0 if text in ("0", "0s") else parse_timeout(text)


def parse_command(text: str) -> str:
    """Check the command line of HealthCheck=, and return it unchanged."""
    if len(text) > HEALTH_CHECK_LENGTH_MAX:
        raise ValueError(f"the command has more than {HEALTH_CHECK_LENGTH_MAX} characters; write a script")
    split_command(text, UnitName("any@any.service"), Host())
    return text


def split_command(text: str, unit: UnitName, host: Host) -> list[str]:
    """Split a command line at white space outside quotes, and expand the specifiers in each word."""
    try:
        found = shlex.split(text)
    except ValueError:
        raise ValueError("a quotation mark is not closed, or the line ends in a backslash") from None
    if not found or not re.fullmatch(r"/.+|\w[^/=]*", found[0]):
        raise ValueError("begin with the name or the absolute path of a program, without a prefix")
    if any(word in ("|", "||", "&&", ">", ">/dev/null", "2>/dev/null", "2>&1") for word in found):
        raise ValueError("no shell runs the command; write sh -c '...'")
    if any(letter in "IP" for word in found for letter in re.findall("%(.)", word)):
        # Root runs the command, and any node can choose the name of an instance.
        raise ValueError("%I and %P can expand to shell syntax; use %i or %p")
    return [expand(word, unit, host) for word in found]


def parse_node_shutdown(text: str) -> int | None:
    """Parse OnNodeShutdown=; return the microseconds that the unit waits for its node, None for no limit."""
    word, colon, span = text.partition(":")
    if word not in ("move", "wait") or (colon and word == "move"):
        raise ValueError("write move, wait, or wait with a time, as in wait:10min")
    if word == "move":
        return 0
    return parse_timeout(span) if colon else None


def ticket_problem(name: str) -> str:
    """Return why a word of Ticket= is not a ticket name or its negation, or an empty string."""
    is_valid = is_ticket_name(name.removeprefix(NEGATION))
    problem = f"'{name[:_SHOWN_MAX]}' is not a ticket name (up to 63 letters, digits and _.:-)"
    return "" if is_valid else problem


def split_share(text: str) -> tuple[str, str, str]:
    """Split ``SELECTOR/UNIT+N`` into its three parts. The selector and the count may be empty."""
    selector, slash, rest = text.rpartition("/")
    unit, plus, count = rest.partition("+")
    if (slash and not selector) or (plus and not count):
        raise ValueError("write UNIT, UNIT+NUMBER, NODE/UNIT or ATTRIBUTE=VALUE/UNIT")
    return selector, unit, count


def parse_share(selector: str, unit: UnitName, count: str) -> Share | None:
    """Parse which instances of a unit are meant, and how many; return None for any single instance."""
    number = parse_instances(count) if count else 1
    if number is None:
        raise ValueError(f"write a number from 1 to {INSTANCES_MAX} after the plus sign")
    if not selector and number == 1:
        return None
    is_condition = any(sign in selector for sign in "=<>")
    if selector and not is_condition and not is_node_name(selector):
        hint = prefix_length_hint(f"{unit}/{selector}")
        raise ValueError(f"'{selector[:_SHOWN_MAX]}' is neither a node name nor a condition{hint}")
    text = selector if is_condition else f"{NAME}={selector}"
    return Share(unit=unit, count=number, where=(parse_condition(text),) if selector else ())


def parse_yes_no(text: str) -> bool:
    """Parse a boolean."""
    value = parse_boolean(text)
    if value is None:
        raise ValueError("write yes or no")
    return value


def parse_preference(text: str) -> Preference:
    """Parse ``NODE:SCORE``, ``CONDITION:SCORE`` or ``@ATTRIBUTE:SCORE``, after any ``CONDITION&``."""
    *conditions, rest = text.split("&")
    if len(conditions) > _PROVIDED_MAX:
        raise ValueError(f"write at most {_PROVIDED_MAX} conditions before a preference")
    return replace(_parse_plain_preference(rest), provided=tuple(map(parse_condition, conditions)))


def _parse_plain_preference(text: str) -> Preference:
    term, colon, score = text.rpartition(":")
    if not colon:
        raise ValueError("write NODE:SCORE, ATTRIBUTE=VALUE:SCORE or @ATTRIBUTE:SCORE")
    if term.startswith("@"):
        return Preference(attribute=term[1:], value=MEASURE, score=parse_score(score))
    one = parse_condition(term if any(sign in term for sign in "=<>") else f"{NAME}={term}")
    if one.value == MEASURE:
        raise ValueError(f"write @{one.attribute[:_SHOWN_MAX]}:SCORE to score by the attribute's value")
    if one.attribute == NAME and not is_node_name(one.value):
        raise ValueError(f"'{one.value[:_SHOWN_MAX]}' is not a node name (a host name without its domain)")
    return Preference(
        attribute=one.attribute, operator=one.operator, value=one.value, score=parse_score(score)
    )


def parse_use(text: str) -> Use:
    """Parse ``ATTRIBUTE:NUMBER``."""
    attribute, _, amount = text.partition(":")
    if not _is_count(amount, len(str(AMOUNT_MAX))):
        raise ValueError("write ATTRIBUTE:NUMBER, a whole number without a unit")
    return Use(attribute=attribute, amount=int(amount))


def parse_spread(text: str) -> Spread:
    """Parse ``ATTRIBUTE`` or ``ATTRIBUTE:NUMBER``."""
    attribute, colon, most = text.partition(":")
    if colon and not (_is_count(most, len(str(MOST_MAX))) and int(most)):
        raise ValueError(f"write ATTRIBUTE, or ATTRIBUTE:NUMBER with a number from 1 to {MOST_MAX}")
    return Spread(attribute=attribute, most=int(most or 0))


def parse_affinity(text: str) -> Affinity:
    """Parse ``UNIT:SCORE``. The caller validates the unit name."""
    unit, colon, score = text.rpartition(":")
    if not colon or not _is_count(score, len(str(INFINITY - 1))) or not int(score):
        raise ValueError(f"write UNIT:SCORE with a score from 1 to {INFINITY - 1}")
    return Affinity(unit=UnitName(unit), score=int(score))


def _is_count(text: str, digits: int) -> bool:
    """Return whether the text is a number of at most ``digits`` digits. Only ASCII digits are accepted."""
    return text.isascii() and text.isdecimal() and len(text) <= digits


def parse_condition(text: str) -> Condition:
    """Parse ``ATTRIBUTE=VALUE``, or the same with ``!=``, ``<``, ``<=``, ``>`` or ``>=``."""
    match = _CONDITION.fullmatch(text)
    if match is None:
        raise ValueError("write ATTRIBUTE=VALUE, or compare with != < <= > >=")
    attribute, sign, value = match.groups()
    value = node_name(value) if attribute == NAME else value
    return Condition(attribute=attribute, operator=Operator(sign), value=value)
