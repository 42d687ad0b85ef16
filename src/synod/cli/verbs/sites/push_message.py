# SPDX-License-Identifier: LGPL-2.1-or-later
"""A push as it travels between sites, and its signature by the publisher's CA.

The signature covers the receiver, the tenures and the serial number, so it is of no use elsewhere or later.
"""

from dataclasses import dataclass
from hashlib import sha256
from typing import Final

from synod.base.codec import Codec, MalformedError
from synod.base.errors import RefusedError
from synod.base.ids import is_unit_name
from synod.model.files.pushes import RecordPush
from synod.net.authority import Authority, is_push_signed, sign_push


@dataclass(frozen=True, slots=True, kw_only=True)
class PushedUnit:
    """A unit that depends on a ticket at the publisher."""

    name: str
    ticket: str
    is_started: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Push:
    """The complete files of some tickets."""

    receiver: str
    record: RecordPush
    """Its ``changes`` list every file. The receiver replaces them and the revision."""
    units: tuple[PushedUnit, ...]
    variables: tuple[str, ...]
    """The names in the publisher's site.env that the files use."""
    is_dry: bool = False
    is_forced: bool = False

    @property
    def files(self) -> dict[str, bytes]:
        """The contents by name."""
        return {one.name: one.content for one in self.record.changes if one.content is not None}

    @property
    def tickets(self) -> list[str]:
        """The names of the tickets."""
        return [one.name for one in self.record.tickets]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Signed:
    body: bytes
    signature: bytes


PUSHES: Final = Codec({1: _Signed, 2: Push}, is_strict=True)


def version(name: str, content: bytes) -> bytes:
    """Return the hash of a version of a file. It only guards against mistakes, so 64 bits are enough."""
    return sha256(name.encode() + b"\0" + content).digest()[:8]


def encode_push(push: Push, authority: Authority) -> bytes:
    """Encode and sign a push."""
    body = PUSHES.encode(push)
    return PUSHES.encode(_Signed(body=body, signature=sign_push(authority, body)))


def decode_push(data: bytes, publisher: str, certificate: bytes, receiver: str) -> Push:
    """Decode a push, given the certificate of the publisher's CA. Raises RefusedError."""
    try:
        signed = PUSHES.decode(data)
        if not isinstance(signed, _Signed) or not is_push_signed(signed.body, signed.signature, certificate):
            raise RefusedError(f"the push does not have the signature of {publisher}")
        push = PUSHES.decode(signed.body)
    except MalformedError as error:
        raise RefusedError(f"the push is damaged, or from a later version of Synod: {error}") from None
    if not isinstance(push, Push) or (push.record.publisher, push.receiver) != (publisher, receiver):
        raise RefusedError(f"this is not a push from {publisher} to {receiver}")
    if not all(is_unit_name(one.name) and one.ticket in push.tickets for one in push.units):
        raise RefusedError("the push names an invalid unit")
    return push
