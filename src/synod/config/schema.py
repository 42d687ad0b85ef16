# SPDX-License-Identifier: LGPL-2.1-or-later
"""The table of the settings of synod.conf(5), with the name, parser and default of each.

A test compares the man page with this table. ``settings`` finds and reads the files.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final, TypeVar

from synod.base.links import parse_addresses
from synod.base.usec import USEC_PER_SEC, Usec, format_span, parse_span
from synod.config.keys import SCALAR_KEYS, format_value, parse_value
from synod.config.terms import parse_yes_no
from synod.config.values import choice, parse_path, parse_port, parse_prefix, parse_timeout, parse_urls
from synod.early.unit_syntax import words
from synod.log.protocol.timing import Timing
from synod.model.rows import DEFAULT_LEASE_USEC, LEASE_USEC
from synod.model.spec import SPEC_KEYS, keys_of
from synod.model.spec_keys import Trait

Value = str | int | Usec

LOG_LEVELS: Final = ("debug", "info", "notice", "warning", "err")
DEFAULTS: Final = "Defaults"
"""The section that sets defaults for the keys of annotations."""
EMBEDDED: Final = "embedded"
ETCD: Final = "etcd"

LEASE_MAX: Final = Usec(300 * USEC_PER_SEC)
"""A little more than three times the 90 s that systemd allows its generators."""

_TIMING: Final = Timing()
_Class = TypeVar("_Class", bound=type)


@dataclass(frozen=True)
class Setting:
    """A setting ``[section] key=``, and the field of Settings that it sets.

    Time spans are in microseconds. An empty assignment restores the default.
    """

    section: str
    key: str
    parse: Callable[[str], Value]
    default: Value
    version: str = "0.1"

    @cached_property
    def field(self) -> str:
        """The name of its field, such as lease_usec for LeaseSec=."""
        stem = re.sub(r"(?<!^)(?=[A-Z])", "_", self.key.removesuffix("Sec")).lower()
        return f"{stem}_usec" if self.key.endswith("Sec") else stem

    @property
    def default_text(self) -> str:
        """The default in the syntax of the file."""
        return format_span(Usec(int(self.default))) if self.key.endswith("Sec") else str(self.default)


def _unit_value(key: str, text: str) -> Any:
    """Parse a line of [Defaults] into the value of the key's field of UnitSpec."""
    if key in SCALAR_KEYS:
        return parse_value(key, text)
    return tuple(parse_value(key, word) for word in dict.fromkeys(words(text)))


def _of_units(key: str) -> Setting:
    """Return the row for a key of [Defaults]. Its value is validated but kept as text, except for spans."""
    is_span, default = key.endswith("Sec"), SPEC_KEYS[key].default

    def check(text: str) -> Value:
        value = _unit_value(key, text)
        return Usec(value) if is_span else text

    return Setting(DEFAULTS, key, check, default if is_span else format_value(key, default))


def _yes_or_no(text: str) -> str:
    return "yes" if parse_yes_no(text) else "no"


def _lease(text: str) -> Usec:
    span = parse_span(text)
    if not LEASE_USEC <= span <= LEASE_MAX:
        raise ValueError(f"write a time span from {format_span(LEASE_USEC)} to {format_span(LEASE_MAX)}")
    return span


def _history(text: str) -> Usec:
    if not (span := parse_span(text)):
        raise ValueError("write a time span above 0, such as 30d")
    return span


_UNIT_DEFAULTS: Final = tuple(map(_of_units, keys_of(Trait.DEFAULTS)))
SETTINGS: Final[tuple[Setting, ...]] = (
    Setting("Cluster", "Address", parse_addresses, ""),
    Setting("Cluster", "Port", parse_port, 8470),
    Setting("Cluster", "LeaseSec", _lease, DEFAULT_LEASE_USEC),
    Setting("Cluster", "WaitForHardwareWatchdog", _yes_or_no, "yes"),
    Setting("Log", "Log", choice(EMBEDDED, ETCD), EMBEDDED),
    Setting("Log", "HeartbeatSec", parse_timeout, _TIMING.heartbeat),
    Setting("Log", "ElectionTimeoutSec", parse_timeout, _TIMING.election_min),
    Setting("Etcd", "Endpoints", parse_urls, ""),
    Setting("Etcd", "TrustedCertificateFile", parse_path, ""),
    Setting("Etcd", "CertificateFile", parse_path, ""),
    Setting("Etcd", "KeyFile", parse_path, ""),
    Setting("Etcd", "Prefix", parse_prefix, "/synod"),
    Setting("Agent", "LogLevel", choice(*LOG_LEVELS), "info"),
    Setting("Agent", "AcceptFiles", _yes_or_no, "yes"),
    Setting("Agent", "HistorySec", _history, parse_span("30d")),
    *_UNIT_DEFAULTS,
)


def _with_unit_defaults(cls: _Class) -> _Class:
    """Give a class a field for each key of [Defaults], before it becomes a dataclass."""
    cls.__annotations__ = cls.__annotations__ | {row.field: Value for row in _UNIT_DEFAULTS}
    return cls


@dataclass(frozen=True, slots=True, kw_only=True)
@_with_unit_defaults
class Settings:
    """The effective settings of synod.conf(5), with a field for each row of ``SETTINGS``."""

    address: str
    port: int
    lease_usec: Usec
    wait_for_hardware_watchdog: str
    log: str
    heartbeat_usec: Usec
    election_timeout_usec: Usec
    endpoints: str
    trusted_certificate_file: str
    certificate_file: str
    key_file: str
    prefix: str
    log_level: str
    accept_files: str
    history_usec: Usec

    def timing(self) -> Timing:
        """Return the log's heartbeat and election timing. Raises ValueError if the values do not fit."""
        start = self.election_timeout_usec
        return Timing(heartbeat=self.heartbeat_usec, election_min=start, election_max=Usec(start * 3 // 2))

    @property
    def of_units(self) -> dict[str, Any]:
        """The settings of [Defaults], as a mapping from field of UnitSpec to value."""
        values = {row.key: getattr(self, row.field) for row in _UNIT_DEFAULTS}
        return {
            SPEC_KEYS[key].field: value if isinstance(value, int) else _unit_value(key, value)
            for key, value in values.items()
        }
