# SPDX-License-Identifier: LGPL-2.1-or-later
"""Who has called a method, and whether polkit permits it.

Source: D-Bus Specification, GetConnectionCredentials; polkit's org.freedesktop.PolicyKit1.Authority.
"""

import asyncio
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from synod.base.errors import NoAgentError, NotPermittedError, SynodError
from synod.client.connection import CALL_SEC, BusConnection
from synod.client.errors import AuthenticationRequiredError
from synod.host.systemd.shim import Variant

POLKIT: Final = "org.freedesktop.PolicyKit1"
CHECKS_MAX: Final = 4
"""A user's concurrent checks; more have to wait. dbus-daemon allows this service 128 pending calls."""
PASSWORD_SEC: Final = 300.0
"""How long a user may take to enter a password."""


@dataclass(slots=True)
class Sender:
    """A connection that has called this service."""

    name: str
    gone: asyncio.Future[None]
    calls: int = 0
    """The number of its unanswered calls."""
    _credentials: tuple[int, int] | None = None
    _turn: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def identify(self, connection: BusConnection) -> tuple[int, int]:
        """Return the uid and the pid. Raises SynodError if the sender has disconnected."""
        async with self._turn:
            if self._credentials is None:
                (found,) = await connection.call_daemon("GetConnectionCredentials", "s", self.name)
                self._credentials = found["UnixUserID"], found.get("ProcessID", 0)
            return self._credentials


@dataclass(frozen=True, slots=True, kw_only=True)
class Call:
    """A method call. The bus reports ``uid`` and ``pid`` as they were when the caller connected."""

    path: str
    sender: str
    uid: int
    pid: int
    is_interactive: bool
    gone: asyncio.Future[None]
    """Done when the caller has disconnected. Its calls share the future, so use asyncio.wait()."""


class Polkit:
    """Asks polkitd. Unless this process runs as root, each action must name its user as the owner."""

    def __init__(self, connection: BusConnection) -> None:
        self._connection = connection
        self._slots: dict[int, asyncio.Semaphore] = defaultdict(lambda: asyncio.Semaphore(CHECKS_MAX))

    async def require(self, call: Call, action: str, details: Mapping[str, str]) -> None:
        """Raise NotPermittedError unless the caller is root, or polkit permits the action."""
        if call.uid == 0:
            return
        # A bus name is never reused, unlike a pid.
        subject = ["system-bus-name", {"name": Variant("s", call.sender)}]
        try:
            async with self._slots[call.uid]:
                ((is_authorized, is_challenge, _),) = await self._connection.call(
                    f"{POLKIT}.Authority",
                    "CheckAuthorization",
                    "(sa{sv})sa{ss}us",
                    (subject, action, dict(details), int(call.is_interactive), ""),
                    destination=POLKIT,
                    path="/org/freedesktop/PolicyKit1/Authority",
                    timeout_sec=PASSWORD_SEC if call.is_interactive else CALL_SEC,
                )
        except NoAgentError:
            raise NotPermittedError(f"access denied: without polkitd, only root has {action}") from None
        except SynodError as error:
            cause = error if error.is_definite else "no answer"
            raise NotPermittedError(f"access denied: polkit has not checked {action}: {cause}") from None
        if is_authorized:
            return
        if is_challenge:
            raise AuthenticationRequiredError(f"interactive authentication is required for {action}")
        raise NotPermittedError(f"access denied: polkit does not grant {action} to user {call.uid}")
