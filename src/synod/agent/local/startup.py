# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides how an agent starts, from the record of the earlier agents of this boot (docs/safety.md, 4.11).

The record in /run/synod/starts detects a crash loop. It also keeps the settings of the last agent, because a
crash is no request to apply a synod.conf that somebody is still editing. A regular stop clears the record.

The file is overwritten in place, so that a full /run cannot prevent an update.

An agent that could not follow the log keeps the next agents in degraded mode, until the regular restart that
an upgrade brings. A state that differed from the majority's is also recorded on disk, for this version: a
replay would probably build that state again, and the agent would act on it until the next comparison.
"""

import json
import logging
import os
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from typing import Any, Final

from synod import __version__
from synod.base.errors import ConfigError, DivergedError, ReplicaError, StorageError, SynodError
from synod.base.usec import USEC_PER_SEC, Usec, format_span
from synod.config.schema import SETTINGS, Settings
from synod.config.settings import load_settings
from synod.host.paths import Paths
from synod.log.wal.replay import REJOIN_HINT
from synod.loop.clock import now
from synod.net.files import read_file, write_file

STARTS_MAX: Final = 2
"""This many agents in a row may end before they have renewed the lease. More would use up a short lease."""
REPEAT_USEC: Final = 30 * USEC_PER_SEC
"""Two errors within this time are a crash loop, even if the agent has renewed the lease in between."""
PAUSE_LEASES: Final = 2
"""The pause after a crash loop, in leases. The lease must expire, so that other nodes can take over."""

_RECORD_BYTES: Final = 4096
"""One page. Shorter records are padded to it, so that later records need no further space."""

_logger: Final = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Record:
    starts: int = 0
    """The number of agents that have started since an agent last worked."""
    failed_at: int | None = None
    """When an error last ended an agent, or an agent last tried again after a crash loop."""
    error: str = ""
    settings: dict[str, Any] | None = None
    halt: str = ""
    """Why an agent could not follow the log."""


class Startup:
    """This agent's settings, and the obstacles to its start that are known in advance."""

    def __init__(self, paths: Paths) -> None:
        """Count this start, and read the settings.

        Raises ConfigError if synod.conf is invalid at the first start after a regular stop, so that
        systemctl reports the failure. systemd then starts another agent, whose check() raises the error.
        """
        self._paths = paths
        last = self._record = self._read()
        self._is_looping = last.starts >= STARTS_MAX
        self._began = now()
        self._is_configured = True
        try:
            loaded = load_settings(paths.root)
        except ConfigError as error:
            if last == _Record() and self._write(_Record(error=str(error))):
                raise
            self.settings = self._fall_back(error)
        else:
            self.settings = loaded.settings
            for warning in loaded.warnings:
                _logger.warning("%s", warning)
        settings = asdict(self.settings) if self._is_configured else None
        self._write(replace(last, starts=last.starts + 1, settings=settings))

    def _fall_back(self, error: ConfigError) -> Settings:
        """Return the settings of the last agent. Without them, return defaults for degraded mode."""
        with suppress(TypeError):
            settings = Settings(**self._record.settings or {})
            _logger.warning("%s; continuing with the settings of the previous agent", error)
            return settings
        self._is_configured = False
        defaults: dict[str, Any] = {row.field: row.default for row in SETTINGS}
        return Settings(**defaults)

    def check(self) -> bool:
        """Raise SynodError while synod.conf is invalid, or the pause after a crash loop lasts.

        Returns False if the agent must re-execute itself to load a corrected synod.conf.
        """
        if not self._is_configured:
            load_settings(self._paths.root)
            self.worked()
            return False
        if self._is_looping:
            pause = Usec(PAUSE_LEASES * self.settings.lease_usec)
            if now() - self._began < pause:
                cause = self._record.error or "it was killed or has hung"
                raise SynodError(
                    f"the agent keeps failing, and tries again after {format_span(pause)}: {cause}; "
                    "see: journalctl -u synod.service"
                )
            self._is_looping = False
            self._write(replace(self._record, starts=STARTS_MAX, failed_at=now()))
        return True

    def check_replica(self) -> None:
        """Raise ReplicaError if an earlier agent has found that this version must not use the log."""
        if self._paths.diverged.exists():
            text = read_file(self._paths.diverged, _RECORD_BYTES).decode(errors="replace")
            version, _, reason = text.partition("\n")
            if version == __version__:
                raise DivergedError(f"{reason.strip()}; {REJOIN_HINT}")
        if self._record.halt:
            raise ReplicaError(self._record.halt)

    def changed_settings(self) -> list[str]:
        """Return the keys, such as ``LeaseSec=``, whose values in the files differ. Raises ConfigError."""
        written = load_settings(self._paths.root).settings
        rows = [row for row in SETTINGS if getattr(written, row.field) != getattr(self.settings, row.field)]
        return [f"{row.key}=" for row in rows]

    def warning(self) -> str:
        """Return a warning for status if synod.conf is invalid or not in effect, else ""."""
        try:
            keys = " ".join(self.changed_settings())
        except ConfigError as error:
            return f"{error}; the agent keeps its earlier settings, but cannot be restarted"
        return (
            keys
            and f"the change of {keys} in synod.conf is not in effect; run: systemctl restart synod.service"
        )

    def worked(self) -> None:
        """Record that this agent has got far enough not to count towards a crash loop."""
        self._write(replace(self._record, starts=0, error="", halt=""))

    def failed(self, text: str) -> None:
        """Record the error that ends this agent."""
        last = self._record
        is_repeated = last.failed_at is not None and now() - last.failed_at < REPEAT_USEC
        starts = STARTS_MAX if is_repeated else last.starts
        self._write(replace(last, starts=starts, failed_at=now(), error=text[: _RECORD_BYTES // 16]))

    def halted(self, error: ReplicaError) -> None:
        """Record that this agent ends because it cannot follow the log. That is not a crash loop."""
        text = str(error)[: _RECORD_BYTES // 8]
        self._write(replace(self._record, starts=0, halt=text))
        if isinstance(error, DivergedError):
            with suppress(StorageError):  # the record in /run still covers this boot
                write_file(self._paths.diverged, f"{__version__}\n{text}\n".encode())

    def stopped(self) -> None:
        """Record a regular stop. The next agent must use synod.conf as it is then."""
        self._write(_Record())

    def _read(self) -> _Record:
        try:
            return _Record(**json.loads(self._paths.starts.read_bytes()))
        except (OSError, ValueError, TypeError):
            return _Record()

    def _write(self, record: _Record) -> bool:
        """Return whether the record was written. The agent works without it, except in a crash loop."""
        self._record, data = record, json.dumps(asdict(record)).encode()
        try:
            descriptor = os.open(self._paths.starts, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o600)
            try:
                os.write(descriptor, data.ljust(max(_RECORD_BYTES, os.fstat(descriptor).st_size)))
            finally:
                os.close(descriptor)
        except OSError as error:
            _logger.warning("Cannot write '%s', ignoring: %s", self._paths.starts, error.strerror)
            return False
        return True
