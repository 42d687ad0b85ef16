# SPDX-License-Identifier: LGPL-2.1-or-later
"""The addresses of a node, and the states of the links between nodes (Address= in synod.conf(5)).

Wherever a member has a field ``address``, it holds an *address list*: the node's IP address on each link,
separated by single spaces. The list is recorded, compared and changed only as a whole.
"""

import ipaddress
import re
from collections.abc import Iterable
from enum import StrEnum
from typing import Final, NamedTuple

from synod.base.ids import NodeName

LINKS_MAX: Final = 4
"""The most addresses of a node. Every message is sent on each link."""
ADDRESS_LENGTH_MAX: Final = 64
"""More than the length of the longest IPv6 address with the name of an interface as its zone."""
LINKS_FACT: Final = "links"
"""The name of the gossip fact with a node's findings."""
_FACT_LENGTH_MAX: Final = 250
"""Leaves room for the node's other facts."""


def split_addresses(addresses: str) -> list[str]:
    """Return the address of each link. The result is never empty."""
    return addresses.split(" ")


def parse_addresses(text: str) -> str:
    """Return the canonical address list for IP addresses separated by whitespace. Raises ValueError."""
    words = text.split() or [text]
    if len(words) > LINKS_MAX:
        raise ValueError(f"a node has at most {LINKS_MAX} addresses, not {len(words)}")
    addresses: list[str] = []
    for word in words:
        try:
            address = str(ipaddress.ip_address(word if len(word) <= ADDRESS_LENGTH_MAX else ""))
        except ValueError:
            raise ValueError(f"'{word:.80}' is not an IP address") from None
        if address in addresses:
            raise ValueError(f"the address {address} is given twice")
        addresses.append(address)
    return " ".join(addresses)


class LinkState(StrEnum):
    """The result of a node's probes of a link. A later fault in this list is the more specific."""

    UP = "up"
    UNKNOWN = "unknown"
    """There is no result yet, or the peer may be off."""
    UNUSED = "unused"
    """None of the node's peers has an address on this link."""
    DOWN = "down"
    NO_TCP = "no-tcp"
    ONE_WAY = "one-way"
    """The peer's packets arrive, but packets to the peer do not."""
    SMALL_PACKETS = "small-packets"

    @property
    def is_fault(self) -> bool:
        """Whether an administrator must repair the link."""
        return self not in (LinkState.UP, LinkState.UNKNOWN, LinkState.UNUSED)


def most_specific(states: Iterable[LinkState]) -> LinkState:
    """Return the state that says most about a link that is not up; UNKNOWN if there is none."""
    return max(states, key=list(LinkState).index, default=LinkState.UNKNOWN)


class Finding(NamedTuple):
    """The state of a node's link to a peer, or to all of its peers if ``peer`` is the node itself."""

    peer: NodeName
    link: int
    state: LinkState


_FINDING: Final = re.compile(rf"([^/]+)/([0-9])/({'|'.join(LinkState)})")


def format_findings(findings: Iterable[Finding]) -> str:
    """Return the value of LINKS_FACT, with as many of the first findings as fit."""
    text = "".join(f"{peer}/{link}/{state} " for peer, link, state in findings)
    return text[:_FACT_LENGTH_MAX].rpartition(" ")[0]


def parse_findings(text: str) -> list[Finding]:
    """Return the findings in a value of LINKS_FACT. Words that are not understood are ignored."""
    matches = filter(None, map(_FINDING.fullmatch, text.split()))
    return [Finding(NodeName(one[1]), int(one[2]), LinkState(one[3])) for one in matches]
