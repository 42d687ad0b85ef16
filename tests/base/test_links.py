# SPDX-License-Identifier: LGPL-2.1-or-later
"""Address lists, and the gossip fact about links."""

import pytest

from synod.base.links import Finding, LinkState, format_findings, parse_addresses, parse_findings


def test_an_address_list_keeps_its_order() -> None:
    assert parse_addresses(" FD00:0::1\t192.0.2.1 ") == "fd00::1 192.0.2.1"


@pytest.mark.parametrize(
    ("text", "error"),
    [("::1 0::1", "given twice"), ("::1 host", "'host' is not"), ("::1 ::2 ::3 ::4 ::5", "at most 4")],
)
def test_a_bad_address_list_is_refused(text: str, error: str) -> None:
    with pytest.raises(ValueError, match=error):
        parse_addresses(text)


def test_a_long_fact_is_cut_between_findings_and_unknown_words_are_ignored() -> None:
    findings = [Finding(letter * 63, 1, LinkState.ONE_WAY) for letter in "abcdef"]
    assert parse_findings(format_findings(findings) + " a/1/newer a/x/down /") == findings[:3]
