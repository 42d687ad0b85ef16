# SPDX-License-Identifier: LGPL-2.1-or-later
"""The exceptions of the library, and their names on the bus. The service uses the same table."""

from typing import Final

from synod.base.errors import (
    IndefiniteError,
    NoAgentError,
    NoSuchObjectError,
    NotConfiguredError,
    NotPermittedError,
    NotQuorateError,
    RefusedError,
    SynodError,
    TimedOutError,
    UnsatisfiableError,
    UsageError,
)

__all__ = [
    "SynodError",
    "UsageError",
    "NoSuchObjectError",
    "NotConfiguredError",
    "NoAgentError",
    "RefusedError",
    "LockBusyError",
    "NotPermittedError",
    "AuthenticationRequiredError",
    "NotQuorateError",
    "UnsatisfiableError",
    "LimitExceededError",
    "IndefiniteError",
    "TimedOutError",
    "MembershipEndedError",
]

STANDARD: Final = "org.freedesktop.DBus.Error."
OWN: Final = "org.synod1.Error."


class AuthenticationRequiredError(NotPermittedError):
    """Definite: polkit would permit the call after a password, but could not ask for one."""


class LockBusyError(RefusedError):
    """Definite: a lock was not granted in time, and the request is withdrawn."""


class LimitExceededError(RefusedError):
    """Definite: the request is too large, or its user has too many objects of some kind."""


class MembershipEndedError(IndefiniteError):
    """A membership of a group has ended. The outcome of messages that have not come back is unknown."""

    def __init__(self, text: str, reason: str | None = None) -> None:
        super().__init__(text)
        self.reason = reason
        """A Reason; None if a send has failed before the reason was received."""


ERRORS: Final[dict[str, type[SynodError]]] = {
    OWN + "Failed": SynodError,
    STANDARD + "InvalidArgs": UsageError,
    STANDARD + "AccessDenied": NotPermittedError,
    STANDARD + "InteractiveAuthorizationRequired": AuthenticationRequiredError,
    OWN + "NoSuchObject": NoSuchObjectError,
    OWN + "NotMember": NotConfiguredError,
    OWN + "NoAgent": NoAgentError,
    OWN + "NoQuorum": NotQuorateError,
    OWN + "Refused": RefusedError,
    OWN + "Unsatisfiable": UnsatisfiableError,
    OWN + "LimitExceeded": LimitExceededError,
    OWN + "OutcomeUnknown": IndefiniteError,
    OWN + "TimedOut": TimedOutError,
}
"""The errors of org.synod1(5)."""

_OF_THE_BUS: Final[dict[str, type[SynodError]]] = {
    STANDARD + "NoReply": IndefiniteError,
    STANDARD + "Disconnected": IndefiniteError,
    STANDARD + "Timeout": TimedOutError,
    STANDARD + "TimedOut": TimedOutError,
    STANDARD + "LimitsExceeded": LimitExceededError,
    STANDARD + "UnknownObject": NoSuchObjectError,
    STANDARD + "ServiceUnknown": NoAgentError,
    STANDARD + "NameHasNoOwner": NoAgentError,
    "org.freedesktop.systemd1.UnitMasked": NoAgentError,
}


def name_of(error: SynodError) -> str:
    """Return the D-Bus error name of an exception's nearest class in ERRORS."""
    names: dict[type, str] = {kind: name for name, kind in ERRORS.items()}
    return next(names[kind] for kind in type(error).__mro__ if kind in names)


def from_name(name: str, text: str) -> SynodError:
    """Return the exception for a D-Bus error."""
    return (ERRORS.get(name) or _OF_THE_BUS.get(name, SynodError))(text or name)
