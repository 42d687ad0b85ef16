# SPDX-License-Identifier: LGPL-2.1-or-later
"""Join tokens: a single word of the form ``id.secret.fingerprint``, which is valid once, until it expires.

This module defines the format. The log records which tokens are valid, and stores only the id and the hash
of the secret. The fingerprint lets the joining node authenticate the cluster before it reveals the secret
(see join.py).
"""

import base64
import hashlib
import hmac
import re
import secrets
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from synod.base.errors import UsageError
from synod.base.usec import USEC_PER_SEC, Usec

FINGERPRINT_DIGITS: Final = 32
"""The number of hexadecimal digits of the authority's SHA-256 in a token: 128 bits.

An impostor must find a second preimage of this fingerprint, which takes 2^128 trials. A collision would take
only 2^64, but does not help, because the impostor did not create the authority. The whole fingerprint would
only make the token longer to copy.
"""

ID_BYTES: Final = 5
SECRET_BYTES: Final = 16
"""128 random bits cannot be guessed, so a plain hash is enough to protect the stored secret."""

LIFETIME_USEC: Final = Usec(3600 * USEC_PER_SEC)
"""The default lifetime: enough to copy a token by hand, and over before a shell's history is read."""
LIFETIME_USEC_MAX: Final = Usec(28 * 86400 * USEC_PER_SEC)
"""The longest lifetime, so that a forgotten token ends by itself."""

_ID = re.compile(r"[a-z2-7]{8}")
_SECRET = re.compile(r"[a-z2-7]{26}")
_TOKEN = re.compile(rf"({_ID.pattern})\.({_SECRET.pattern})\.([0-9a-f]{{32}})")
_LENGTH_MAX: Final = 200


@dataclass(frozen=True, slots=True, kw_only=True)
class Token:
    """The parts of a join token."""

    id: str
    secret: str
    fingerprint: str
    """The first FINGERPRINT_DIGITS digits of the fingerprint of the authority's certificate."""

    def __repr__(self) -> str:
        """Omit the secret, so that it does not end up in the journal."""
        return f"Token(id={self.id!r}, fingerprint={self.fingerprint!r})"

    @property
    def text(self) -> str:
        """The token as the user copies it."""
        return f"{self.id}.{self.secret}.{self.fingerprint}"

    def is_for(self, authority_fingerprint: str) -> bool:
        """Return whether this token was made by the cluster with that authority."""
        return hmac.compare_digest(self.fingerprint, authority_fingerprint[:FINGERPRINT_DIGITS])


def new_token(authority_fingerprint: str, entropy: Callable[[int], bytes] = secrets.token_bytes) -> Token:
    """Return a new token for the cluster with that authority; ``entropy`` returns that many random bytes."""
    return Token(
        id=_word(entropy(ID_BYTES)),
        secret=_word(entropy(SECRET_BYTES)),
        fingerprint=authority_fingerprint[:FINGERPRINT_DIGITS],
    )


def parse_token(text: str) -> Token:
    """Parse a token as the user pasted it. Raise UsageError if it is malformed."""
    word = text.strip()
    match = _TOKEN.fullmatch(word.lower()) if len(word) <= _LENGTH_MAX else None
    if match is None:
        raise UsageError("invalid join token; run 'synodctl token' on a member and copy the whole line")
    return Token(id=match[1], secret=match[2], fingerprint=match[3])


def is_token_id(text: str) -> bool:
    """Return whether the text has the form of a token's first part."""
    return _ID.fullmatch(text) is not None


def is_token_secret(text: str) -> bool:
    """Return whether the text has the form of a token's second part."""
    return _SECRET.fullmatch(text) is not None


def hash_secret(secret: str) -> bytes:
    """Return the 32-byte hash of a secret that the log stores."""
    return hashlib.sha256(b"synod join token\0" + secret.encode()).digest()


def _word(data: bytes) -> str:
    return base64.b32encode(data).decode().rstrip("=").lower()
