# SPDX-License-Identifier: LGPL-2.1-or-later
"""The format of a write-ahead log: a header that identifies the owner, then numbered frames.

    header   magic 8, format 2, length 2, facts (MessagePack: cluster, node, index, term), CRC 4
    frame    marker 4, body length 4, CRC 4, kind 1, number 8, body

Sizes are in bytes, and numbers are big-endian. Index and term are the log's base: the last entry of the
snapshot. Format 1 has no base, so its logs begin with entry 1. A CRC is zlib's CRC-32, over the rest of the
header, or over a frame's length, kind, number and body.

A frame carries a group of writes that became durable together, and the next frame is written only after
that. So only the last frame can be torn, in whatever order the disk writes its pages. A bad frame that is
followed by a good frame means that durable data was damaged. This module does no I/O.
"""

import struct
import zlib
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import msgpack

from synod.base.codec import require_complete
from synod.base.ids import Index, NodeName, Term, is_node_name
from synod.log.protocol.effects import Persist
from synod.log.protocol.entries import Entry, HardState, ReqId
from synod.log.protocol.membership import Configuration

FORMAT: Final = 2
"""The version of the format. Increase it with any change that an older program would misread."""

BEGINNING: Final = (Index(0), Term(0))
"""The base of a log that begins with entry 1."""

BODY_BYTES_MAX: Final = 16 << 20
"""The largest frame body: several times the largest Persist, but small compared with a node's memory."""

_MAGIC: Final = b"\x89SYNOD\r\n"  # as in PNG: detects text mode and seven-bit channels
_HEADER: Final = struct.Struct(">8sHH")
_MARKER: Final = b"\xf5SyF"  # 0xf5 never occurs in UTF-8
_FRAME: Final = struct.Struct(">4sIIBQ")
_COVERED: Final = struct.Struct(">IBQ")  # the header fields that the CRC covers: length, kind, number
_CRC: Final = struct.Struct(">I")
_KIND_WRITES: Final = 1
_SECTOR_BYTES: Final = 512  # the unit that a disk writes atomically; larger sectors are multiples

HEADER_BYTES_MAX: Final = _HEADER.size + 512 + _CRC.size
FRAME_HEADER_BYTES: Final = _FRAME.size


class FormatError(ValueError):
    """The data is not a valid log. The text gives the reason, as a clause for the end of a message."""


class UnknownFormatError(FormatError):
    """The data has the right CRC, but a format or a content that this program does not know."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Identity:
    """The cluster and node that a log belongs to."""

    cluster: str
    """Up to 255 bytes of UTF-8."""

    node: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class Frame:
    """A group of writes that became durable together."""

    number: int
    """Starts at 1 and increases by 1."""

    writes: tuple[Persist, ...]
    """Their ``seq`` is 0: it is not stored, because it is valid only within a run of the node."""


def encode_header(identity: Identity, base: tuple[Index, Term] = BEGINNING) -> bytes:
    """Return the header of a log that begins after ``base``."""
    return encode_head(_MAGIC, FORMAT, identity, base)


def decode_header(data: bytes) -> tuple[Identity, tuple[Index, Term], int]:
    """Return a log's owner, its base, and the offset of its first frame. Raise FormatError if invalid."""
    version, identity, facts, end = decode_head(_MAGIC, FORMAT, data, "a Synod log")
    match facts:
        case () if version == 1:
            return identity, BEGINNING, end
        case (int(index), int(term)) if _is_count(index, term):
            return identity, (Index(index), Term(term)), end
    raise UnknownFormatError("its header has no valid base index and term")


def encode_head(magic: bytes, version: int, identity: Identity, facts: Sequence[int] = ()) -> bytes:
    """Return the header of a log or snapshot file."""
    body: bytes = msgpack.packb([identity.cluster, identity.node, *facts])
    if len(identity.cluster.encode()) > 255 or not is_node_name(identity.node):
        raise ValueError(f"invalid cluster or node name: {identity}")
    head = _HEADER.pack(magic, version, len(body)) + body
    return head + _CRC.pack(zlib.crc32(head))


def decode_head(
    magic: bytes, newest: int, data: bytes, what: str
) -> tuple[int, Identity, tuple[object, ...], int]:
    """Return a header's format, owner, remaining fields and length. Raise FormatError if it is invalid."""
    if len(data) < _HEADER.size or not data.startswith(magic):
        raise FormatError(f"it is not {what}")
    _, version, length = _HEADER.unpack_from(data)
    end = _HEADER.size + length
    if len(data) < end + _CRC.size or _CRC.unpack_from(data, end)[0] != zlib.crc32(data[:end]):
        raise FormatError("its header is damaged")
    # The CRC comes first, so that a damaged format number is not mistaken for a newer format. Every future
    # format must therefore keep the positions of the header's length and CRC.
    if not 1 <= version <= newest:
        raise UnknownFormatError(f"it has format {version}, but this program reads formats up to {newest}")
    match _unpack(data[_HEADER.size : end]):
        case (str(cluster), str(node), *facts) if is_node_name(node):
            return version, Identity(cluster=cluster, node=NodeName(node)), tuple(facts), end + _CRC.size
    raise UnknownFormatError("its header has no valid cluster and node name")


def encode_writes(persist: Persist) -> bytes:
    """Encode a write, except for its snapshot, as part of a frame body."""
    hard = persist.hard_state
    packed: bytes = msgpack.packb(
        [
            None if hard is None else [hard.term, hard.vote, hard.commit, hard.horizon],
            persist.truncate_from,
            [_entry_out(entry) for entry in persist.entries],
        ]
    )
    return packed


def encode_frame(number: int, parts: Sequence[bytes]) -> bytes:
    """Return a frame of encoded writes."""
    body = b"".join([msgpack.Packer().pack_array_header(len(parts)), *parts])
    assert len(body) <= BODY_BYTES_MAX + 5
    crc = _checksum(number, _KIND_WRITES, body)
    return _FRAME.pack(_MARKER, len(body), crc, _KIND_WRITES, number) + body


def body_length(head: bytes) -> int | None:
    """Return the body length from a frame header, or None if ``head`` is not a frame header."""
    if len(head) < _FRAME.size:
        return None
    marker, length, _, _, _ = _FRAME.unpack_from(head)
    return length if marker == _MARKER and length <= BODY_BYTES_MAX + 5 else None


def decode_frame(head: bytes, body: bytes) -> Frame | None:
    """Return the frame, or None if it is torn or damaged.

    Raises UnknownFormatError if the CRC is correct but the content cannot be decoded.
    """
    _, length, crc, kind, number = _FRAME.unpack_from(head)
    if len(body) != length or crc != _checksum(number, kind, body):
        return None
    if kind != _KIND_WRITES:
        raise UnknownFormatError(f"a frame has the unknown kind {kind}")
    content = _unpack(body)
    if not isinstance(content, tuple):
        raise UnknownFormatError("the body of a frame is not a list")
    return Frame(number=number, writes=tuple(_persist_in(item) for item in content))


def damage_in(tail: bytes, offset: int, number: int) -> str | None:
    """Return why the tail of a log must be damaged, or None if it may just be a torn write.

    ``tail`` begins at ``offset`` in the file, where a valid frame ``number`` was expected. Nothing is
    written after a frame until it is durable, and an unwritten sector reads as zeros or lies beyond the end
    of the file. So a frame was once intact if anything follows it, or if it has its full length and lacks no
    sector.
    """
    later = _find_frame(tail, number + 1)
    if later is not None:
        return f"the frame is corrupt, and a valid frame follows at offset {offset + later}"
    if len(tail) < _FRAME.size:
        return None
    marker, length, crc, kind, found = _FRAME.unpack_from(tail)
    body = tail[_FRAME.size :]
    # If the frame's bytes in its first sector are all zero, that sector may not have been written.
    is_begun = any(tail[: _SECTOR_BYTES - offset % _SECTOR_BYTES])
    if crc == _checksum(number, _KIND_WRITES, body):
        return "the header of the last frame is corrupt" if is_begun else None
    if is_begun and _is_whole_but_for_a_bit(tail, number):
        return "the header of a complete frame is corrupt"
    if marker == _MARKER and found == number and kind == _KIND_WRITES:
        if length < len(body):
            return "the frame is corrupt, and more data follows"
        if length > len(body):
            return None
    return None if _lacks_sector(tail, offset) else "the last frame is corrupt, not just incomplete"


def _is_whole_but_for_a_bit(tail: bytes, number: int) -> bool:
    """Whether flipping a single header bit makes ``tail`` begin with a valid frame."""
    head, body = int.from_bytes(tail[: _FRAME.size], "big"), tail[_FRAME.size :]
    for bit in range(8 * _FRAME.size):
        turned = (head ^ 1 << bit).to_bytes(_FRAME.size, "big")
        marker, length, crc, kind, found = _FRAME.unpack(turned)
        is_ours = (marker, kind, found) == (_MARKER, _KIND_WRITES, number) and length <= len(body)
        if is_ours and crc == _checksum(number, kind, body[:length]):
            return True
    return False


def _lacks_sector(tail: bytes, offset: int) -> bool:
    """Whether the tail's bytes in some sector of the file are all zero."""
    begin = 0
    while begin < len(tail):
        end = begin + _SECTOR_BYTES - (offset + begin) % _SECTOR_BYTES
        if not any(tail[begin:end]):
            return True
        begin = end
    return False


def _find_frame(data: bytes, number: int) -> int | None:
    """Return the offset of a valid frame with at least this number, or None."""
    offset = data.find(_MARKER)
    while offset >= 0:
        length = body_length(data[offset : offset + _FRAME.size])
        if length is not None:
            _, _, crc, kind, found = _FRAME.unpack_from(data, offset)
            body = data[offset + _FRAME.size : offset + _FRAME.size + length]
            if found >= number and len(body) == length and crc == _checksum(found, kind, body):
                return offset
        offset = data.find(_MARKER, offset + 1)
    return None


def _checksum(number: int, kind: int, body: bytes) -> int:
    return zlib.crc32(body, zlib.crc32(_COVERED.pack(len(body), kind, number)))


def _unpack(data: bytes) -> object:
    try:
        require_complete(data)
        content: object = msgpack.unpackb(data, use_list=False, raw=False, strict_map_key=True)
    except (ValueError, msgpack.exceptions.UnpackException) as error:
        raise UnknownFormatError(f"it contains data that cannot be decoded: {error}") from error
    return content


def _entry_out(entry: Entry) -> list[object]:
    req, configuration = entry.req, entry.configuration
    return [
        entry.index,
        entry.term,
        entry.payload,
        None if req is None else [req.client, req.boot, req.seq],
        None if configuration is None else [list(configuration.voters), list(configuration.learners)],
    ]


def _persist_in(item: object) -> Persist:
    match item:
        case (hard, (int() | None) as cut, tuple(entries)) if cut is None or _is_count(cut):
            return Persist(
                seq=0,
                hard_state=_hard_in(hard),
                truncate_from=Index(cut) if cut is not None else None,
                entries=tuple(_entry_in(entry) for entry in entries),
            )
    raise UnknownFormatError("a write is malformed")


def _hard_in(item: object) -> HardState | None:
    match item:
        case None:
            return None
        case (int(term), vote, int(commit), int(horizon)) if _is_count(term, commit, horizon):
            if vote is None or isinstance(vote, str):
                return HardState(
                    term=Term(term),
                    vote=NodeName(vote) if vote is not None else None,
                    commit=Index(commit),
                    horizon=Index(horizon),
                )
    raise UnknownFormatError("a hard state is malformed")


def _entry_in(item: object) -> Entry:
    match item:
        case (int(index), int(term), bytes(payload), req, configuration) if _is_count(index, term):
            return Entry(
                index=Index(index),
                term=Term(term),
                payload=payload,
                req=_req_in(req),
                configuration=_configuration_in(configuration),
            )
    raise UnknownFormatError("an entry is malformed")


def _req_in(item: object) -> ReqId | None:
    match item:
        case None:
            return None
        case (str(client), str(boot), int(seq)):
            return ReqId(client=NodeName(client), boot=boot, seq=seq)
    raise UnknownFormatError("a request id is malformed")


def _configuration_in(item: object) -> Configuration | None:
    match item:
        case None:
            return None
        case (tuple(voters), tuple(learners)) if all(isinstance(name, str) for name in voters + learners):
            configuration = Configuration(voters=voters, learners=learners)
            if configuration.is_valid:
                return configuration
    raise UnknownFormatError("a configuration is malformed")


def _is_count(*items: object) -> bool:
    return all(type(item) is int and 0 <= item < 1 << 63 for item in items)
