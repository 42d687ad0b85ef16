# SPDX-License-Identifier: LGPL-2.1-or-later
"""The table of the settings of synod.conf(5), with the name, parser and default of each.

A test compares the man page with this table. ``settings`` finds and reads the files.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

from synod.base.links import parse_addresses
from synod.base.usec import USEC_PER_SEC, Usec, format_span, parse_span
from synod.config.keys import SCALAR_KEYS
from synod.config.terms import parse_condition
from synod.config.values import choice, parse_path, parse_port, parse_prefix, parse_timeout, parse_urls
from synod.early.unit_syntax import parse_boolean, words
from synod.log.protocol.timing import Timing
from synod.model.rows import DEFAULT_LEASE_USEC, LEASE_USEC
from synod.model.spec import DEPENDENCY_TIMEOUT_DEFAULT, FAILURE_EXPIRE_DEFAULT

Value = str | int | Usec

LOG_LEVELS: Final = ("debug", "info", "notice", "warning", "err")
DEFAULTS: Final = "Defaults"
"""The section that sets defaults for the keys of annotations."""
EMBEDDED: Final = "embedded"
ETCD: Final = "etcd"

LEASE_MAX: Final = Usec(300 * USEC_PER_SEC)
"""A little more than three times the 90 s that systemd allows its generators."""

_TIMING: Final = Timing()


@dataclass(frozen=True, slots=True, kw_only=True)
class Setting:
    """A setting ``[section] key=``, and the field of Settings that it sets.

    Time spans are in microseconds. An empty assignment restores the default.
    """

    section: str
    key: str
    field: str
    parse: Callable[[str], Value]
    default: Value
    version: str = "0.1"

    @property
    def default_text(self) -> str:
        """The default in the syntax of the file."""
        return format_span(Usec(int(self.default))) if self.key.endswith("Sec") else str(self.default)


def _of_units(key: str, default: str | Usec) -> Setting:
    """Return the row for a key of [Defaults]. Its value is validated but kept as text, except for spans."""
    parse = SCALAR_KEYS[key][1]

    def check(text: str) -> Value:
        value = parse(text)
        return Usec(value) if key.endswith("Sec") and isinstance(value, int) else text

    stem = re.sub(r"(?<!^)(?=[A-Z])", "_", key.removesuffix("Sec")).lower()
    return Setting(
        section=DEFAULTS,
        key=key,
        field=f"{stem}_usec" if key.endswith("Sec") else stem,
        parse=check,
        default=default,
    )


def _conditions(text: str) -> str:
    """Validate a list of conditions, and return the text unchanged."""
    for word in words(text):
        parse_condition(word)
    return text


def _yes_or_no(text: str) -> str:
    value = parse_boolean(text)
    if value is None:
        raise ValueError("write yes or no")
    return "yes" if value else "no"


def _lease(text: str) -> Usec:
    span = parse_span(text)
    if not LEASE_USEC <= span <= LEASE_MAX:
        raise ValueError(f"write a time span from {format_span(LEASE_USEC)} to {format_span(LEASE_MAX)}")
    return span


def _history(text: str) -> Usec:
    if not (span := parse_span(text)):
        raise ValueError("write a time span above 0, such as 30d")
    return span


SETTINGS: Final[tuple[Setting, ...]] = (
    Setting(
        section="Cluster",
        key="Address",
        field="address",
        parse=parse_addresses,
        default="",
    ),
    Setting(
        section="Cluster",
        key="Port",
        field="port",
        parse=parse_port,
        default=8470,
    ),
    Setting(
        section="Cluster",
        key="LeaseSec",
        field="lease_usec",
        parse=_lease,
        default=DEFAULT_LEASE_USEC,
    ),
    Setting(
        section="Cluster",
        key="WaitForHardwareWatchdog",
        field="wait_for_hardware_watchdog",
        parse=_yes_or_no,
        default="yes",
    ),
    Setting(
        section="Log",
        key="Log",
        field="log",
        parse=choice(EMBEDDED, ETCD),
        default=EMBEDDED,
    ),
    Setting(
        section="Log",
        key="HeartbeatSec",
        field="heartbeat_usec",
        parse=parse_timeout,
        default=_TIMING.heartbeat,
    ),
    Setting(
        section="Log",
        key="ElectionTimeoutSec",
        field="election_timeout_usec",
        parse=parse_timeout,
        default=_TIMING.election_min,
    ),
    Setting(
        section="Etcd",
        key="Endpoints",
        field="endpoints",
        parse=parse_urls,
        default="",
    ),
    Setting(
        section="Etcd",
        key="TrustedCertificateFile",
        field="trusted_certificate_file",
        parse=parse_path,
        default="",
    ),
    Setting(
        section="Etcd",
        key="CertificateFile",
        field="certificate_file",
        parse=parse_path,
        default="",
    ),
    Setting(
        section="Etcd",
        key="KeyFile",
        field="key_file",
        parse=parse_path,
        default="",
    ),
    Setting(
        section="Etcd",
        key="Prefix",
        field="prefix",
        parse=parse_prefix,
        default="/synod",
    ),
    Setting(
        section="Agent",
        key="LogLevel",
        field="log_level",
        parse=choice(*LOG_LEVELS),
        default="info",
    ),
    Setting(
        section="Agent",
        key="AcceptFiles",
        field="accept_files",
        parse=_yes_or_no,
        default="yes",
    ),
    Setting(
        section="Agent",
        key="HistorySec",
        field="history_usec",
        parse=_history,
        default=parse_span("30d"),
    ),
    Setting(
        section=DEFAULTS,
        key="Where",
        field="where",
        parse=_conditions,
        default="",
    ),
    _of_units("Stickiness", "1"),
    _of_units("FailureLimit", "3"),
    _of_units("FailureExpireSec", FAILURE_EXPIRE_DEFAULT),
    _of_units("OnUnitFailure", "recover"),
    _of_units("OnStopFailure", "block"),
    _of_units("OnNodeShutdown", "move"),
    _of_units("OnQuorumLoss", "freeze"),
    _of_units("MoveMode", "stop-first"),
    _of_units("Failback", "no"),
    _of_units("RogueCopy", "stop"),
    _of_units("DependencyTimeoutSec", DEPENDENCY_TIMEOUT_DEFAULT),
)


@dataclass(frozen=True, slots=True, kw_only=True)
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
    where: str
    stickiness: str
    failure_limit: str
    failure_expire_usec: Usec
    on_unit_failure: str
    on_stop_failure: str
    on_node_shutdown: str
    on_quorum_loss: str
    move_mode: str
    failback: str
    rogue_copy: str
    dependency_timeout_usec: Usec

    def timing(self) -> Timing:
        """Return the log's heartbeat and election timing. Raises ValueError if the values do not fit."""
        start = self.election_timeout_usec
        return Timing(heartbeat=self.heartbeat_usec, election_min=start, election_max=Usec(start * 3 // 2))

    @property
    def of_units(self) -> dict[str, Any]:
        """The settings of [Defaults], as a mapping from field of UnitSpec to value."""
        found: dict[str, Any] = {"where": tuple(map(parse_condition, dict.fromkeys(words(self.where))))}
        for row in SETTINGS:
            if row.section == DEFAULTS and row.key in SCALAR_KEYS:
                (name, parse), value = SCALAR_KEYS[row.key], getattr(self, row.field)
                found[name] = value if isinstance(value, int) else parse(value)
        return found
