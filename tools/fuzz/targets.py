# SPDX-License-Identifier: LGPL-2.1-or-later
"""The fuzz targets: each decoder, the errors that it documents, and valid inputs to start from."""

import contextlib
import io
import json
import random
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from fuzz.values import NODES, UNITS, Builder, apply_commands, cluster, command_for
from synod.agent.history.diagnostics import SELECTIONS, Selection
from synod.agent.history.service import PAGES
from synod.agent.history.store import Changes, Mark
from synod.agent.member.calls import CALLS, Call, Clock, Result
from synod.agent.member.inquiry import REPORTS, Report
from synod.agent.sites import wire as sites
from synod.base.codec import MalformedError
from synod.base.errors import ConfigError, LostError, PeerError, RefusedError, UsageError
from synod.base.ids import Index, Term
from synod.base.links import parse_findings
from synod.cli.verbs.sites.push_message import PUSHES, Push
from synod.config.annotation import parse_annotation
from synod.config.keys import KEYS
from synod.config.specifiers import Host
from synod.early import unit_syntax
from synod.engine.protocol.codec import decode_message, encode_message
from synod.engine.protocol.messages import PeerMessage, Relay
from synod.engine.sites.links import Envelope, decode_envelope, encode_envelope
from synod.fence.config import parse_device, parse_topology
from synod.gossip import messages as gossip
from synod.gossip.codec import decode_gossip, encode_gossip
from synod.groups.core import messages as groups
from synod.log.etcd import keys as etcd
from synod.log.etcd.responses import parse_response
from synod.log.protocol.effects import Persist
from synod.log.protocol.entries import Entry, HardState, ReqId
from synod.log.protocol.membership import Configuration
from synod.log.protocol.messages import Message
from synod.log.protocol.snapshot import Snapshot, decode_snapshot, encode_snapshot
from synod.log.wal import frames as wal
from synod.log.wal.replay import read_log
from synod.model.commands import Command
from synod.model.encoding import decode_command, encode_command
from synod.model.saved_state import SavedState, format_saved_state, parse_saved_state
from synod.model.sites.encoding import decode_operation, decode_registry, encode_operation, encode_registry
from synod.model.sites.operations import Operation
from synod.model.sites.registry import Registry
from synod.model.snapshot import decode_state, encode_state
from synod.net import authority, join
from synod.net.frames import FrameDecoder, encode_frame
from synod.net.group_frames import encode_block, merge_blocks
from synod.net.keychain import KeyStatus, decode_keys, encode_keys, new_ring
from synod.net.links.hello import Hello, decode_hello, encode_hello
from synod.net.links.probes import decode_probe
from synod.net.sealed import SECRET_BYTES, GossipKey, Keyring, Opener, Sealer, new_session
from synod.net.tokens import new_token, parse_token

EXAMPLES: Final = 60
"""The number of valid inputs that are built for a union of messages; enough to meet most of its members."""


@dataclass(frozen=True, slots=True)
class Target:
    """A function of bytes that may raise only ``errors``, and a source of inputs that it accepts."""

    decode: Callable[[bytes], object]
    errors: tuple[type[Exception], ...]
    seeds: Callable[[], Iterable[bytes]]

    def run(self, data: bytes) -> None:
        """Decode an input. Any exception from here is a defect."""
        with contextlib.suppress(*self.errors):
            self.decode(data)


def _examples(hint: Any, encode: Callable[[Any], bytes]) -> Iterator[bytes]:
    builder = Builder(random.Random(0).randrange)
    for _ in range(EXAMPLES):
        with contextlib.suppress(ValueError):
            yield encode(builder.build(hint))


def _codec(decode: Callable[[bytes], object], encode: Callable[[Any], bytes], hint: Any) -> Target:
    return Target(decode, (MalformedError,), lambda: _examples(hint, encode))


def _states() -> Iterator[bytes]:
    choose = random.Random(0).randrange
    state = cluster(choose)
    for _ in range(3):
        for _ in range(EXAMPLES):
            if (command := command_for(state, choose)) is not None:
                state.apply(command, state.applied + 1)
        yield encode_state(state)


def _apply(data: bytes) -> None:
    choices = iter(data)
    apply_commands(lambda count: next(choices, 1) % count, len(data) // 32)


_MEMBERS: Final = Configuration(voters=NODES[:1], learners=NODES[1:])
_SNAPSHOT: Final = Snapshot(index=Index(1), term=Term(1), configuration=_MEMBERS, requests=(), state=b"s")
_ENTRIES: Final = (
    Entry(index=Index(1), term=Term(1), payload=b"", req=None, configuration=_MEMBERS),
    Entry(
        index=Index(2),
        term=Term(1),
        payload=b"p",
        req=ReqId(client=NODES[0], boot="b", seq=1),
        configuration=None,
    ),
)
_HARD: Final = HardState(term=Term(1), vote=NODES[0], commit=Index(0), horizon=Index(0))
_WRITE: Final = wal.encode_writes(Persist(seq=1, hard_state=_HARD, truncate_from=None, entries=_ENTRIES))


def _log_with(write: bytes) -> bytes:
    """Return a log with valid checksums, which a fuzzer could not guess, around any bytes."""
    return wal.encode_header(wal.Identity(cluster="id", node=NODES[0])) + wal.encode_frame(1, [write])


def _read_log(data: bytes) -> object:
    return read_log(Path("log"), io.BytesIO(data))


_KEYRING: Final = Keyring(label="fuzz", keys=(GossipKey(id=1, secret=bytes(SECRET_BYTES)),))


def _open_datagram(data: bytes) -> object:
    opener = Opener(_KEYRING, NODES[0])
    opener.set_senders(NODES)
    return opener.open(data)


def _parse_etcd_response(data: bytes) -> object:
    try:
        body = json.loads(data)
    except (ValueError, RecursionError):
        return None
    return parse_response(body) if isinstance(body, dict) else None


_ETCD_RESPONSES: Final = (
    b'{"header": {"revision": "7"}, "succeeded": true, "responses": [{"response_range": {"more": true, '
    b'"kvs": [{"key": "aw==", "value": "dg==", "version": "1", "mod_revision": "7"}]}}]}',
    b'{"result": {"header": {"revision": "7"}, "events": [{"type": "DELETE", "kv": {"key": "aw=="}}]}}',
)
_AUTHORITY: Final = authority.create_authority("fuzz")
_REQUEST: Final = authority.create_request(NODES[0], authority.create_key())


def _check_certificate(data: bytes) -> object:
    return authority.fingerprint(data), authority.verify_peer(data, _AUTHORITY.certificate_pem)


def _annotation(data: bytes) -> None:
    """Parse a unit file. The parser turns its own errors into findings, which the fuzzer must see."""
    annotation = parse_annotation(UNITS[1], [unit_syntax.parse(data, UNITS[1])], Host())
    for found in annotation.findings if annotation is not None else ():
        assert found.code != "internal", found.message


def _unit_files() -> Iterator[bytes]:
    for key in KEYS:
        for value in ("db.service+2 %i.service", "a:10 rack=r1 ram>=4", "yes", "5s"):
            yield f"[Unit]\nWants=x\\\n y\n[X-Synod]\n{key}={value}\n".encode()


_DEVICE: Final = b"[Device]\nAgent=fence_ipmilan\nNodes=a b\nTimeoutSec=5\n[Options]\nip=192.0.2.1\n"

TARGETS: Final = {
    "frames": Target(
        lambda data: FrameDecoder(1000).feed(data), (MalformedError,), lambda: [encode_frame(1, b"x") * 2]
    ),
    "hello": Target(decode_hello, (MalformedError,), lambda: [encode_hello(Hello())]),
    "link-probe": Target(decode_probe, (), lambda: [bytes(12)]),
    "link-findings": Target(lambda data: parse_findings(data.decode("latin-1")), (), lambda: [b"a/1/down"]),
    "peer-messages": _codec(decode_message, encode_message, PeerMessage | Relay),
    "log-messages": _codec(decode_message, encode_message, Message),
    "gossip": _codec(decode_gossip, encode_gossip, tuple[gossip.Message, ...]),
    "gossip-keys": Target(
        decode_keys,
        (MalformedError,),
        lambda: [encode_keys(new_ring(1)), encode_keys(KeyStatus(version=new_ring(1).version))],
    ),
    "datagrams": Target(
        _open_datagram, (), lambda: [Sealer(_KEYRING, NODES[1], new_session()).seal(NODES[0], b"x")]
    ),
    "group-messages": _codec(groups.MESSAGES.decode, groups.MESSAGES.encode, groups.Message),
    "group-block": Target(
        lambda data: merge_blocks([data, data]), (MalformedError,), lambda: [encode_block([b"", b"x"])]
    ),
    "inquiry": _codec(REPORTS.decode, REPORTS.encode, Report),
    "calls": _codec(CALLS.decode, CALLS.encode, Call | Clock | Result),
    "history": _codec(PAGES.decode, PAGES.encode, Mark | Changes),
    "diagnostics": _codec(SELECTIONS.decode, SELECTIONS.encode, Selection),
    "site-links": _codec(sites.MESSAGES.decode, sites.MESSAGES.encode, sites.Message),
    "site-push": _codec(PUSHES.decode, PUSHES.encode, Push),
    "join-request": _codec(join.NODE_CODEC.decode, join.NODE_CODEC.encode, join.JoinRequest),
    "join-reply": _codec(
        join.MEMBER_CODEC.decode, join.MEMBER_CODEC.encode, join.Greeting | join.JoinReply | join.JoinRefusal
    ),
    "token": Target(
        lambda data: parse_token(data.decode(errors="replace")),
        (UsageError,),
        lambda: [new_token("0" * 64).text.encode()],
    ),
    "certificate": Target(
        _check_certificate, (PeerError,), lambda: [authority.issue(_AUTHORITY, NODES[0], _REQUEST)]
    ),
    "certificate-request": Target(
        lambda data: authority.issue(_AUTHORITY, NODES[0], data), (RefusedError,), lambda: [_REQUEST]
    ),
    "site-message": _codec(decode_envelope, encode_envelope, Envelope),
    "registry": _codec(decode_registry, encode_registry, Registry),
    "registry-operation": _codec(decode_operation, encode_operation, Operation),
    "commands": _codec(decode_command, encode_command, Command),
    "apply": Target(_apply, (), lambda: [random.Random(seed).randbytes(640) for seed in range(4)]),
    "state": Target(decode_state, (MalformedError,), _states),
    "snapshot": Target(decode_snapshot, (MalformedError,), lambda: [encode_snapshot(_SNAPSHOT)]),
    "wal": Target(_read_log, (LostError,), lambda: [_log_with(_WRITE)]),
    "wal-frame": Target(lambda data: _read_log(_log_with(data)), (LostError,), lambda: [_WRITE]),
    "etcd-batch": _codec(lambda data: etcd.decode_value(etcd.Batch, data), etcd.encode_value, etcd.Batch),
    "etcd-response": Target(_parse_etcd_response, (MalformedError,), lambda: _ETCD_RESPONSES),
    "saved-state": Target(
        lambda data: parse_saved_state(data.decode(errors="replace")),
        (),
        lambda: _examples(SavedState, lambda record: format_saved_state(record).encode()),
    ),
    "unit-file": Target(_annotation, (), _unit_files),
    "fence-device": Target(
        lambda data: parse_device(Path("a.fence"), data), (ConfigError,), lambda: [_DEVICE]
    ),
    "fence-topology": Target(
        lambda data: parse_topology(Path("a.topology"), data),
        (),
        lambda: [b"[Topology]\nNodes=a b*\nLevel=bmc-%n\nLevel=x y\nDelaySec=5\nRandomizedDelaySec=1\n"],
    ),
}
