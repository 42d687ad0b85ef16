# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checks a program's arguments before anything is sent.

The bus disconnects the sender of an invalid message, and the marshaller of dbus-fast does not check types.
"""

import reprlib
from typing import Any

from synod.base.errors import UsageError
from synod.host.systemd.shim import Message, plain


def check_timeout(seconds: object) -> None:
    """Raise UsageError unless ``seconds`` is None, or a number that is not negative."""
    if seconds is not None and not (isinstance(seconds, int | float) and seconds >= 0):
        raise UsageError(f"timeout_sec must be None or a number of at least 0, not {reprlib.repr(seconds)}")


def checked_call(**fields: Any) -> Message:
    """Build a method call from the arguments of Message. Raises UsageError if it cannot be encoded."""
    try:
        message = Message(**fields)
        message.signature_tree.verify(message.body)
        _check_texts(plain(message.body))
        for kind, value in zip(message.signature_tree.types, message.body, strict=True):
            if kind.signature == "o":  # verify() accepts any text
                Message(path=value, member=message.member)
    except (TypeError, ValueError) as error:  # the errors of both libraries derive from these
        raise UsageError(f"invalid argument of {fields['member']}: {error}") from None
    return message


def _check_texts(value: object) -> None:
    if isinstance(value, str) and b"\0" in value.encode():  # encode() rejects surrogates
        raise ValueError(f"{reprlib.repr(value)} contains a NUL character")
    if isinstance(value, list | tuple | dict):
        for item in value.items() if isinstance(value, dict) else value:
            _check_texts(item)
