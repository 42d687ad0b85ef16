# SPDX-License-Identifier: LGPL-2.1-or-later
"""Opens a member's log, which is kept either on the disks of the nodes or in etcd.

The backend is a property of the cluster. It is chosen by ``synodctl init`` and recorded in the membership.
synod.conf(5) sets the backend for a new cluster, and how to reach etcd.
"""

import logging
import ssl
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING, Final, Protocol
from urllib.parse import urlsplit

from synod.agent.member.membership import Membership, MembershipFiles, remove_tree
from synod.base.errors import ConfigError, StorageError, UnknownVersionError
from synod.config.schema import EMBEDDED, ETCD, Settings
from synod.engine.fencing.lease import ETCD_STOP_AGE_USEC, LeaseTiming
from synod.engine.protocol.events import Event, Persisted, PersistFailed, SnapshotPersisted
from synod.log.protocol.effects import Ask, CancelRequests, Persist
from synod.log.protocol.events import Answered
from synod.log.protocol.interface import Backend
from synod.log.protocol.membership import Configuration
from synod.log.raft.machine import Raft
from synod.log.runtime.writer import LogWriter, create_log
from synod.log.wal.files import reporting
from synod.log.wal.replay import RejoinRequiredError
from synod.loop.clock import SystemEntropy
from synod.net.sockets import explain

if TYPE_CHECKING:
    from synod.log.runtime.etcd_gateway import Gateway

PLACES: Final = {EMBEDDED: "on its nodes", ETCD: "in etcd"}

ETCD_LEASE: Final = LeaseTiming(stop_at_min=ETCD_STOP_AGE_USEC)
"""The lease timing with etcd, in which exclusive units stop later than with the embedded log.

etcd's leader and Synod's leader may be lost together, and are then replaced one after the other. That must
not stop units on the surviving nodes. The rest of the lease remains for the orderly stop.
"""


_logger = logging.getLogger(__name__)


class Log(Protocol):
    """The open log of one member."""

    @property
    def lease(self) -> LeaseTiming:
        """The lease timing: how long exclusive units keep running without a renewal."""

    @property
    def core(self) -> Backend:
        """The log's state machine, before its first step."""

    def perform(self, effect: Persist | Ask | CancelRequests) -> None:
        """Execute an effect of the state machine. An event with the result follows."""

    async def close(self) -> None:
        """Finish the queued writes, then close the log."""


def load_backends(settings: Settings) -> None:
    """Import the modules for etcd if these settings could ever use them. Call this when the agent starts.

    Most clusters never need them. They cannot be imported at their first use, such as a join or a migration:
    by then an upgrade may have replaced them with those of another release.
    """
    if settings.endpoints:
        import_module("synod.log.etcd.machine")
        import_module("synod.log.runtime.etcd_gateway")


def open_log(
    settings: Settings,
    files: MembershipFiles,
    membership: Membership,
    feed: Callable[[Event], None],
    *,
    is_new: bool,
) -> Log:
    """Open a member's log, or create it if ``is_new``. Raises ConfigError or StorageError."""
    if membership.log == ETCD:
        return LogInEtcd(settings, files, membership, feed, is_new=is_new)
    return LogOnDisk(settings, files, membership, feed, is_new=is_new)


def contradiction(settings: Settings, membership: Membership) -> str:
    """Return a warning if Log= in synod.conf differs from the cluster's backend, else ""."""
    if settings.log == membership.log:
        return ""
    return (
        f"synod.conf has Log={settings.log}, but the cluster '{membership.cluster}' keeps its log "
        f"{PLACES[membership.log]}; this node uses that log until you run 'synodctl cluster-log migrate'"
    )


def prefix_of(settings: Settings, membership: Membership) -> str:
    """Return the prefix of the cluster's keys in etcd."""
    generation = f"{membership.generation}-" if membership.generation else ""
    return f"{settings.prefix}/{membership.cluster_id}/{generation}{membership.moves}"


def open_gateway(settings: Settings, answered: Callable[[Answered], None]) -> "Gateway":
    """Return a client for etcd. Raises ConfigError if the endpoints or the TLS files are not usable."""
    if not settings.endpoints:
        raise ConfigError("no etcd endpoint is configured; set [Etcd] Endpoints= in synod.conf")
    from synod.log.runtime.etcd_gateway import Endpoint, Gateway  # see load_backends()

    urls = [urlsplit(url) for url in settings.endpoints.split()]
    endpoints = [Endpoint(url.hostname or "", url.port or 0) for url in urls]
    return Gateway(endpoints, _tls_context(settings) if urls[0].scheme == "https" else None, answered)


class LogOnDisk:
    """This node's replica of the embedded Raft log."""

    def __init__(
        self,
        settings: Settings,
        files: MembershipFiles,
        membership: Membership,
        feed: Callable[[Event], None],
        *,
        is_new: bool,
    ) -> None:
        self.lease: Final = LeaseTiming(asked=settings.lease_usec)
        if is_new:
            create_log(files.log, membership.log_identity)
        self._writer = LogWriter(
            files.log,
            membership.log_identity,
            persisted=lambda seq: feed(Persisted(seq=seq)),
            saved=lambda index: feed(SnapshotPersisted(index=index)),
            failed=lambda seq, reason: feed(PersistFailed(seq=seq, reason=reason)),
        )
        founders = (membership.node,) if membership.is_founder else ()
        self.core: Final = Raft(
            name=membership.node,
            entropy=SystemEntropy(),
            timing=settings.timing(),
            durable=self._writer.durable,
            initial=Configuration.of(voters=founders),
        )

    def perform(self, effect: Persist | Ask | CancelRequests) -> None:
        """Queue a write to the write-ahead log."""
        assert isinstance(effect, Persist)
        self._writer.put(effect)

    async def close(self) -> None:
        """Finish the queued writes, then close the log."""
        await self._writer.close()


class LogInEtcd:
    """This node's client of a log in etcd, with a local cache of that log."""

    def __init__(
        self,
        settings: Settings,
        files: MembershipFiles,
        membership: Membership,
        feed: Callable[[Event], None],
        *,
        is_new: bool,
    ) -> None:
        self.lease: Final = replace(ETCD_LEASE, asked=settings.lease_usec)
        self._gateway = open_gateway(settings, feed)
        from synod.log.etcd.machine import EtcdLog  # see load_backends()

        self._record = _open_cache(files, membership, feed, is_new=is_new)
        self.core: Final = EtcdLog(
            name=membership.node,
            prefix=prefix_of(settings, membership),
            entropy=SystemEntropy(),
            is_new=is_new and membership.is_founder,
            durable=self._record.durable if self._record is not None else None,
        )

    def perform(self, effect: Persist | Ask | CancelRequests) -> None:
        """Send a request to etcd, or queue a write to the cache."""
        if isinstance(effect, Ask):
            self._gateway.ask(effect)
        elif isinstance(effect, CancelRequests):
            self._gateway.cancel()
        elif self._record is not None:
            self._record.put(effect)

    async def close(self) -> None:
        """Disconnect from etcd, and finish the queued writes."""
        await self._gateway.stop()
        if self._record is not None:
            await self._record.close()


def _open_cache(
    files: MembershipFiles, membership: Membership, feed: Callable[[Event], None], *, is_new: bool
) -> LogWriter | None:
    """Open the local cache of the log; return None if no cache can be written.

    An unusable cache is replaced by an empty cache, because etcd has the whole log.
    """

    def failed(seq: int, reason: str) -> None:
        _logger.warning("Cannot write the local cache of the etcd log, continuing without it: %s", reason)
        feed(PersistFailed(seq=seq, reason=reason))

    identity = membership.record_identity
    opened = partial(
        LogWriter,
        files.record,
        identity,
        persisted=lambda seq: None,
        saved=lambda index: feed(SnapshotPersisted(index=index)),
        failed=failed,
    )
    if files.record.exists() and not is_new:
        try:
            return opened()
        except UnknownVersionError:
            raise
        except StorageError as error:
            fault = error.fault if isinstance(error, RejoinRequiredError) else error
            _logger.warning("Discarding the local cache of the etcd log: %s", fault)
    try:
        with reporting(f"recreating '{files.record}'"):
            remove_tree(files.record)
            create_log(files.record, identity)
        return opened()
    except StorageError as error:
        _logger.warning("Cannot create the local cache of the etcd log, continuing without it: %s", error)
        return None


def _tls_context(settings: Settings) -> ssl.SSLContext:
    """Trust the configured certificate, or the system's. Raises ConfigError that names the faulty file."""
    file = settings.trusted_certificate_file
    try:
        context = ssl.create_default_context(cafile=file or None)
        file = settings.certificate_file
        if file:
            context.load_cert_chain(file, settings.key_file or None)
    except OSError as error:
        text = f"cannot use '{file}' from the [Etcd] section of synod.conf: {explain(error)}"
        raise ConfigError(text) from None
    return context
