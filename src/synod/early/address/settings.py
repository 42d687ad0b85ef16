# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parses the instance name and the environment variables of synod-address@.service."""

import posix
from _socket import (
    AF_INET,
    AF_INET6,
    inet_ntop,
    inet_pton,
)

EXAMPLE = "synod-address@192.0.2.10-24.service"
# A neighbour replies within a millisecond, and the whole probe time delays every start.
PROBE_MSEC = 20
PROBE_MSEC_MAX = 5000
# Longer than a link needs to negotiate again, or a network manager to create it again.
LINK_TIMEOUT_SEC = 5
ANNOUNCE_SEC_MAX = 86400


class AddressError(Exception):
    """An error message for the user, and the exit status."""

    def __init__(self, text: str, status: int = 1) -> None:
        super().__init__(text)
        self.status = status


class Address:
    """The address and prefix length from the unit's instance name."""

    def __init__(self, family: int, packed: bytes, prefix: int) -> None:
        self.family, self.packed, self.prefix = family, packed, prefix
        self.host = inet_ntop(family, packed)

    def __str__(self) -> str:
        return f"{self.host}/{self.prefix}"


def parse_instance(text: str) -> Address:
    """Parse ADDRESS-PREFIXLEN. Raises AddressError unless it is a host address in canonical form."""
    address, _, length = text.rpartition("-")
    family, bits = (AF_INET6, 128) if ":" in address else (AF_INET, 32)
    try:
        packed = inet_pton(family, address)
    except (OSError, ValueError):
        raise AddressError(f"'{text}' is not ADDRESS-PREFIXLEN, as in {EXAMPLE}", 2) from None
    if not (length.isascii() and length.isdecimal() and len(length) <= 3 and 1 <= int(length) <= bits):
        raise AddressError(f"'{text}' does not end in a prefix length from 1 to {bits}, as in {EXAMPLE}", 2)
    result = Address(family, packed, int(length))
    # Each spelling would be a separate unit, so the same address could be granted twice.
    canonical = f"{result.host}-{result.prefix}"
    if canonical != text:
        raise AddressError(f"'{text}' is not in canonical form; use synod-address@{canonical}.service", 2)
    reason = why_not_a_host(result, bits)
    if reason:
        raise AddressError(f"'{text}' is not a valid host address: {reason}", 2)
    return result


def why_not_a_host(address: Address, bits: int) -> str:
    """Return why no host can have this address of 32 or 128 bits, or an empty string."""
    packed, number = address.packed, int.from_bytes(address.packed, "big")
    is_v4 = address.family == AF_INET
    if packed[0] == (127 if is_v4 else -1) or number == (-1 if is_v4 else 1):
        return "it is a loopback address"
    if packed[0] >= 224 if is_v4 else packed[0] == 255:
        return "it is a multicast or reserved address"
    if packed[0] == 0 if is_v4 else number >> 32 in (0, 0xFFFF):
        return "it is unspecified, or an IPv4 address in IPv6 notation"
    low = (1 << (bits - address.prefix)) - 1
    if address.prefix < bits - 1 and number & low == 0:
        return "it is the network address"
    if is_v4 and address.prefix < bits - 1 and number & low == low:
        return "it is the network's broadcast address"
    return ""


def setting(name: str) -> str:
    """Return an environment variable, or an empty string."""
    return posix.environ.get(name.encode(), b"").decode("utf-8", "replace")


def parse_probe(text: str) -> float:
    """Return the duration of the probe in seconds."""
    if not text:
        return PROBE_MSEC / 1000
    if text.isascii() and text.isdecimal() and len(text) <= 4 and int(text) <= PROBE_MSEC_MAX:
        return int(text) / 1000
    raise AddressError(f"SYNOD_PROBE_MSEC={text} is not a number from 0 to {PROBE_MSEC_MAX}", 2)


def parse_announce_interval(text: str) -> int:
    """Return the seconds between the announcements that follow the fourth; 0 if there are none."""
    if text.isascii() and text.isdecimal() and len(text) <= 5 and int(text) <= ANNOUNCE_SEC_MAX:
        return int(text)
    if text:
        raise AddressError(f"SYNOD_ANNOUNCE_SEC={text} is not a number from 0 to {ANNOUNCE_SEC_MAX}", 2)
    return 0


def parse_link_timeout(text: str) -> float:
    """Return how many seconds the address may be unusable."""
    if not text:
        return LINK_TIMEOUT_SEC
    if text == "infinity" or (text.isascii() and text.isdecimal()):
        return float(text)
    raise AddressError(f"SYNOD_LINK_TIMEOUT_SEC={text} is neither a whole number nor 'infinity'", 2)
