# SPDX-License-Identifier: LGPL-2.1-or-later
"""What a handler gets and returns, and the decorator that binds it to a method of api/methods.py.

A handler gets a Call and validated parameters. It returns the data of a successful reply, a whole Reply, or
PENDING. It refuses a request by raising a SynodError.
"""

import inspect
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import Any, Final, Generic, Protocol, TypeVar, overload

from synod.agent.api.long_waits import LongWaits
from synod.agent.local.annotations import Annotations
from synod.agent.local.control_socket import Client
from synod.agent.local.jobs import JobRunner
from synod.agent.member.degraded import DegradedMode
from synod.agent.member.membership import Membership
from synod.agent.member.runtime import RunningMember
from synod.agent.recovery.verbs import Recovery
from synod.api.methods import Method, ReplyT
from synod.api.validation import ParamsT
from synod.api.wire import Reply
from synod.base.ids import UnitName
from synod.engine.protocol.events import RequestReceived
from synod.engine.protocol.requests import Request
from synod.host.journal import Journal

_OwnerT = TypeVar("_OwnerT")


class Agent(Protocol):
    """The part of the daemon that the handlers use."""

    @property
    def member(self) -> RunningMember | None:
        """The running member; None if this machine is not a member or is in degraded mode."""

    @property
    def degraded_mode(self) -> DegradedMode | None:
        """The degraded mode, if the agent cannot work."""

    @property
    def clients(self) -> dict[int, Client]:
        """The open client connections, by number."""

    @property
    def journal(self) -> Journal:
        """The journal of this machine."""

    @property
    def jobs(self) -> JobRunner:
        """The job runner, through which handlers query PID 1."""

    @property
    def annotations(self) -> Annotations:
        """This node's annotations, and the checks, disks and data that follow from them."""

    @property
    def recovery(self) -> Recovery:
        """Serves backup, restore and recover."""

    async def begun(self) -> None:
        """Wait until it is known whether this machine is a member."""

    async def foreign_files(self, digests: Mapping[str, str]) -> list[str]:
        """Return the names of the foreign files that files with these digests would replace here."""

    def changed_settings(self) -> list[str]:
        """Return the keys of synod.conf whose change is not in effect."""

    def warnings(self) -> list[str]:
        """Return the problems of this machine that will keep the agent from working."""

    def require_member(self) -> RunningMember:
        """Return the running member. Raises NotConfiguredError if this machine is not a member."""

    def enroll(self, membership: Membership) -> AbstractAsyncContextManager[RunningMember]:
        """Start a new membership. It is saved after the block, or deleted if that raises a SynodError."""

    async def know(self, unit: UnitName) -> None:
        """Read the annotation of a unit that PID 1 has not loaded yet."""

    async def daemon_reload(self) -> None:
        """Run a daemon-reload. The unit monitor reads the annotations afterwards."""

    def forget(self) -> None:
        """Schedule the deletion of this node's membership."""


class Pending(Generic[ReplyT]):
    """The result of a handler that has left the reply to the engine or to a task, or has sent it itself.

    The type is that of the reply's data, so that mypy refuses submit() for a method that declares any.
    """


PENDING: Final = Pending[Any]()
Outcome = Awaitable[ReplyT | Reply[ReplyT] | Pending[ReplyT]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Call:
    """A request that is being served."""

    agent: Agent
    client: Client
    user: str
    """Who has asked. It is empty unless the method is recorded, or needs polkit's authorization."""
    long_waits: LongWaits

    @property
    def member(self) -> RunningMember:
        """The running member. Raises NotConfiguredError if this machine is not a member."""
        return self.agent.require_member()

    def submit(self, request: Request) -> Pending[None]:
        """Pass a request to the engine, which replies without data. The client learns why it waits."""
        self.member.feed(RequestReceived(client=self.client.number, request=request))
        self.long_waits.watch(self.client)
        return PENDING


@dataclass(frozen=True, slots=True)
class Binding(Generic[ParamsT, ReplyT]):
    """Marks a function, or a method of a class, as a handler. mypy compares its signature with the table."""

    method: Method[ParamsT, ReplyT]
    in_degraded_mode: bool

    @overload
    def __call__(self, handler: Callable[[Call, ParamsT], Outcome[ReplyT]]) -> object: ...
    @overload
    def __call__(self, handler: Callable[[_OwnerT, Call, ParamsT], Outcome[ReplyT]]) -> object: ...
    def __call__(self, handler: object) -> object:
        """Return the marked handler."""
        vars(handler)["binding"] = self
        return handler


def serves(method: Method[ParamsT, ReplyT], *, in_degraded_mode: bool = False) -> Binding[ParamsT, ReplyT]:
    """Return the decorator for the handler of a method. By default, degraded mode refuses the method."""
    return Binding(method, in_degraded_mode)


Route = tuple[Binding[Any, Any], Callable[[Call, Any], Outcome[object]]]


def find_routes(*subjects: object) -> dict[str, Route]:
    """Return the handlers in some modules and objects, by the names of their methods."""
    routes: dict[str, Route] = {}
    for subject in subjects:
        for _, handler in inspect.getmembers(subject, inspect.iscoroutinefunction):
            if (binding := getattr(handler, "binding", None)) is not None:
                assert binding.method.name not in routes, f"'{binding.method.name}' has two handlers"
                routes[binding.method.name] = binding, handler
    return routes
