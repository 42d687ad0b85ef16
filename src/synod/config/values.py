# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parsers for the simple values that annotations and synod.conf(5) share, in systemd's syntax.

Each parser takes text and returns a value, or raises ValueError with a message for the user.
"""

import re
from collections.abc import Callable
from typing import Final
from urllib.parse import urlsplit

from synod.base.usec import Usec, format_span, parse_span
from synod.early.unit_syntax import words

TIMEOUT_MAX: Final = parse_span("1w")
"""A longer timeout is taken for a typing error. This value also fits easily into every encoding."""

_SHOWN_MAX: Final = 80
_PREFIX: Final = re.compile(r"(/[A-Za-z0-9._-]+)+")


def parse_timeout(text: str) -> Usec:
    """Parse a positive time span of at most a week. Infinity is refused, because every wait must end."""
    span = parse_span(text)
    if not 0 < span <= TIMEOUT_MAX:
        raise ValueError(f"write a time span above 0 and up to {format_span(TIMEOUT_MAX)}")
    return span


def parse_port(text: str) -> int:
    """Parse a port number from 1 to 65535."""
    if text.isascii() and text.isdecimal() and len(text) <= 5 and 1 <= int(text) <= 65535:
        return int(text)
    raise ValueError(f"'{text[:_SHOWN_MAX]}' is not a port number from 1 to 65535")


def parse_urls(text: str) -> str:
    """Parse a list of URLs of the form SCHEME://HOST:PORT, either all https or all http."""
    urls = [urlsplit(word) for word in words(text)]
    for url in urls:
        is_place = url.geturl().rstrip("/") == f"{url.scheme}://{url.netloc}" and "@" not in url.netloc
        if not (url.scheme in ("https", "http") and is_place and url.hostname and _port_of(url.netloc)):
            raise ValueError(
                f"'{url.geturl()[:_SHOWN_MAX]}' is not a URL like https://etcd1.example.com:2379"
            )
    if len({url.scheme for url in urls}) > 1:
        raise ValueError("the URLs must not mix https:// and http://")
    return " ".join(f"{url.scheme}://{url.netloc}" for url in urls)


def _port_of(place: str) -> int:
    _, colon, port = place.rpartition(":")
    try:
        return parse_port(port) if colon else 0
    except ValueError:
        return 0


def parse_path(text: str) -> str:
    """Parse an absolute path."""
    if text.startswith("/") and text.isprintable():
        return text
    raise ValueError(f"'{text[:_SHOWN_MAX]}' is not an absolute path")


def parse_prefix(text: str) -> str:
    """Parse a prefix for etcd keys: letters, digits and ``._-``, in components that begin with a slash."""
    if _PREFIX.fullmatch(text) and len(text) <= _SHOWN_MAX:
        return text
    raise ValueError(f"'{text[:_SHOWN_MAX]}' is not a prefix like /synod")


def choice(*allowed: str) -> Callable[[str], str]:
    """Return a parser that accepts only these words."""

    def parse(text: str) -> str:
        if text in allowed:
            return text
        raise ValueError(f"'{text[:_SHOWN_MAX]}' is not one of {', '.join(allowed)}")

    return parse
