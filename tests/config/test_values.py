# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.config.values: parsing of single values, and the error messages for invalid values."""

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from synod.base.links import parse_addresses
from synod.config.values import choice, parse_path, parse_port, parse_prefix, parse_timeout, parse_urls
from synod.early.unit_syntax import parse_boolean, words


def test_booleans_are_systemds():
    assert [parse_boolean(text) for text in ("yes", "On", "1", "TRUE")] == [True] * 4
    assert [parse_boolean(text) for text in ("no", "Off", "0", "f")] == [False] * 4
    assert [parse_boolean(text) for text in ("", "maybe", "2")] == [None] * 3


def test_timeouts_are_finite_and_positive():
    assert parse_timeout("1min 30s") == 90_000_000
    assert parse_timeout("1w") == 7 * 86400 * 1_000_000
    for text in ("0", "8d", "infinity", "", "-1"):
        with pytest.raises(ValueError, match="time span"):
            parse_timeout(text)


def test_ports():
    assert parse_port("8470") == 8470
    for text in ("0", "65536", "x", "", "+1", "1 2", "\u0663"):
        with pytest.raises(ValueError, match="port"):
            parse_port(text)


def test_addresses_are_made_canonical():
    assert parse_addresses("192.0.2.1") == "192.0.2.1"
    assert parse_addresses("2001:DB8:0::1") == "2001:db8::1"
    for text in ("", "example.org", "192.0.2.1/24", "1.2.3"):
        with pytest.raises(ValueError, match="not an IP address"):
            parse_addresses(text)


def test_choices_are_exact():
    assert choice("a", "b")("a") == "a"
    with pytest.raises(ValueError, match="not one of a, b"):
        choice("a", "b")("A")


def test_words_are_parted_by_blanks_only():
    assert words(" a\tb  c ") == ["a", "b", "c"]
    assert words("a\u00a0b\x0bc") == ["a\u00a0b\x0bc"]


def test_urls():
    assert parse_urls("https://a:2379/  https://[::1]:2379") == "https://a:2379 https://[::1]:2379"
    for text in (
        "a:1",
        "https://a",
        "https://a:0",
        "https://:1",
        "https://a:1/x",
        "https://a:1?x",
        "ftp://a:1",
        "https://x@a:1",
        "https://a:1 http://b:1",
        "https://[::1:1",
    ):
        with pytest.raises(ValueError):
            parse_urls(text)


def test_paths_and_prefixes():
    assert (parse_path("/etc/x.pem"), parse_prefix("/synod/prod-1")) == ("/etc/x.pem", "/synod/prod-1")
    for text in ("x.pem", "", "/a\x00"):
        with pytest.raises(ValueError):
            parse_path(text)
    for text in ("synod", "/", "/a/", "/a b", "/a//b", "/" + "a" * 80):
        with pytest.raises(ValueError):
            parse_prefix(text)


_PARSERS = [parse_timeout, parse_port, parse_addresses, parse_urls, parse_path, parse_prefix, choice("x")]


@given(st.text(max_size=40), st.sampled_from(_PARSERS))
def test_any_text_gives_a_value_or_a_reason(text, parser):
    with contextlib.suppress(ValueError):  # any other exception would be a traceback for the user
        parser(text)
