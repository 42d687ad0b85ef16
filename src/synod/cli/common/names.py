# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parses and validates the unit names, node names, addresses and time spans on the command line.

Only the syntax is checked. The agent is queried for existing names only for shell completion, and for a
suggestion after an error. Source: systemctl(1), for unit names without a suffix.
"""

import os
import re
import stat
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

import click
from click.shell_completion import CompletionItem

from synod.api import methods
from synod.api.client import status_of
from synod.api.methods import Method, ReplyT
from synod.api.parameters import NoParams
from synod.base.errors import SynodError
from synod.base.exits import ExitStatus
from synod.base.ids import is_node_name, is_ticket_name, is_unit_name, node_name, prefix_length_hint
from synod.base.usec import USEC_PER_SEC, Usec, parse_span
from synod.cli.common.client import query
from synod.early.paths import root_directory
from synod.early.unit_names import UNIT_TYPES
from synod.early.unit_search import SEARCH_PATH

if TYPE_CHECKING:
    ParamType = click.ParamType[Any, Any]
else:
    ParamType = click.ParamType  # Debian's click takes no type arguments

PORT_MAX: Final = 65535
COMPLETION_USEC: Final = Usec(2 * USEC_PER_SEC)
"""How long shell completion waits for the agent."""
TIMEOUT_MAX: Final = parse_span("4w")

_GIVEN: Final = "synod.names"
"""The key in click's ``Context.meta`` of the names on the command line, each with whether it is a unit's."""
_MAY_BE_MISTYPED: Final = (ExitStatus.NO_SUCH_UNIT, ExitStatus.UNSATISFIABLE, ExitStatus.REFUSED)

_HOST = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9.-]{0,251}[A-Za-z0-9])?\.?")
_BRACKETED = re.compile(r"\[([^\[\]]*)\](?::([0-9]+))?")


class VerbGroup(click.Group):
    """A command with verbs, which suggests one for a mistyped word."""

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Return the verb's name, its command and its arguments. Raises click.UsageError."""
        if not (args[0].startswith("-") or ctx.resilient_parsing or self.get_command(ctx, args[0])):
            from synod.base.spelling import nearest  # a correct command starts faster without it

            # Never suggest "enable" for "is-enabled": it would change what the user only asked about.
            is_query = args[0].startswith("is-")
            verbs = [one for one in self.list_commands(ctx) if one.startswith("is-") or not is_query]
            if meant := nearest(args[0], verbs):
                ctx.fail(f"No such command '{args[0][:80]}'; did you mean {meant}?")
        return super().resolve_command(ctx, args)


class Unit(ParamType):
    """A unit name; ``.service`` is appended if the name has no type suffix."""

    name = "unit"

    def __init__(self, *, is_local: bool = False) -> None:
        """With ``is_local``, ignore the aliases of other nodes, which must not decide what files change."""
        self._is_local = is_local

    def convert(self, value: str, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """Return the full name; for an alias, the unit's own name."""
        unit = value if value.rpartition(".")[2] in UNIT_TYPES else f"{value}.service"
        if not is_unit_name(unit):
            self.fail(f"'{value[:80]}' is not a unit name{prefix_length_hint(value)}", param, ctx)
        _note_given(ctx, unit, is_unit=True)
        if has_own_file(root_directory(), unit):
            return unit
        from synod.config.dropins import scan  # most commands start faster without it, and without pathlib
        from synod.host.paths import Paths

        index = scan(Paths.from_environment().root)
        return index.resolve(unit) if self._is_local else index.cluster_name(unit)

    def shell_complete(
        self, ctx: click.Context, param: click.Parameter, incomplete: str
    ) -> list[CompletionItem]:
        """Offer the units of the cluster."""
        return _offer(methods.LIST_UNITS, lambda row: row["unit"], incomplete)


class Node(ParamType):
    """A node name: the first label of a host name."""

    name = "node"

    def convert(self, value: str, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """Return the name in lower case, if it is valid."""
        if not is_node_name(value):
            self.fail(f"'{value[:80]}' is not a node name (a host name without its domain)", param, ctx)
        _note_given(ctx, node_name(value), is_unit=False)
        return node_name(value)

    def shell_complete(
        self, ctx: click.Context, param: click.Parameter, incomplete: str
    ) -> list[CompletionItem]:
        """Offer the nodes of the cluster."""
        return _offer(methods.LIST_NODES, lambda row: row["name"], incomplete)


class Ticket(ParamType):
    """The name of a ticket."""

    name = "ticket"

    def convert(self, value: str, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """Return the name unchanged, if it is valid."""
        if not is_ticket_name(value):
            self.fail(f"'{value[:80]}' is not a ticket name (up to 63 letters, digits and _.:-)", param, ctx)
        return value

    def shell_complete(
        self, ctx: click.Context, param: click.Parameter, incomplete: str
    ) -> list[CompletionItem]:
        """Offer the tickets that are granted or needed."""
        return _offer(methods.LIST_TICKETS, lambda row: row["ticket"], incomplete)


class Site(ParamType):
    """The name of a site. In an option, an empty name means the default."""

    name = "site"

    def convert(self, value: str, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """Return the name unchanged, if it is valid."""
        if not is_node_name(value) and (value or not isinstance(param, click.Option)):
            self.fail(f"'{value[:80]}' is not a site name (up to 63 letters, digits and -)", param, ctx)
        return value

    def shell_complete(
        self, ctx: click.Context, param: click.Parameter, incomplete: str
    ) -> list[CompletionItem]:
        """Offer the sites."""
        return _offer(methods.LIST_SITES, lambda row: row["site"], incomplete)


class Address(ParamType):
    """``HOST``, ``HOST:PORT``, an IPv6 address or ``[IPv6]:PORT``, converted to (host, port or None)."""

    name = "address"

    def convert(
        self, value: str | tuple[str, int | None], param: click.Parameter | None, ctx: click.Context | None
    ) -> tuple[str, int | None]:
        """Return host and port."""
        if isinstance(value, tuple):
            return value
        try:
            return parse_address(value)
        except ValueError as error:
            self.fail(str(error), param, ctx)


class Span(ParamType):
    """A time span of systemd.time(7), converted to microseconds."""

    name = "span"

    def __init__(self, *, may_be_zero: bool = False) -> None:
        self._shortest = 0 if may_be_zero else 1

    def convert(self, value: str | int, param: click.Parameter | None, ctx: click.Context | None) -> Usec:
        """Return the span."""
        if isinstance(value, int):
            return Usec(value)
        try:
            span = parse_span(value)
        except ValueError as error:
            self.fail(str(error), param, ctx)
        if not self._shortest <= span <= TIMEOUT_MAX:
            self.fail(f"'{value}' is not a time span above 0 and up to 4 weeks", param, ctx)
        return span


def has_own_file(root: str, name: str) -> bool:
    """Return whether a regular file defines this name, so that it is no alias. Much faster than an index."""
    for directory in SEARCH_PATH:
        with suppress(OSError):
            return stat.S_ISREG(os.lstat(f"{root}/{directory}/{name}").st_mode)
    return False


def _note_given(ctx: click.Context | None, name: str, *, is_unit: bool) -> None:
    if ctx is not None:
        ctx.meta.setdefault(_GIVEN, {})[name] = is_unit


def with_suggestion(error: SynodError) -> str:
    """Return an error's text, and what was probably meant by a name on the command line that it quotes."""
    text, given = str(error), click.get_current_context().meta.get(_GIVEN, {})
    if status_of(error) in _MAY_BE_MISTYPED:
        for name, is_unit in given.items():
            with suppress(SynodError):
                if f"'{name}'" in text and (suggestion := _suggestion(name, is_unit=is_unit)):
                    return f"{text}; {suggestion}"
    return text


def _suggestion(name: str, *, is_unit: bool) -> str:
    from synod.base.spelling import nearest

    known = [row["name"] for row in query(methods.LIST_NODES, NoParams(), COMPLETION_USEC)]
    if is_unit:
        nodes = known
        known = [row["unit"] for row in query(methods.LIST_UNITS, NoParams(), COMPLETION_USEC)]
        if name not in known and (node := name.removesuffix(".service")) in nodes:
            return f"{node} is a node, see: synodctl list-nodes"
    meant = "" if name in known else nearest(name, known)
    return meant and f"did you mean {meant}?"


def parse_address(text: str) -> tuple[str, int | None]:
    """Split an address into host and port. Raises ValueError if it is malformed."""
    host, port = text, ""
    bracketed = _BRACKETED.fullmatch(text)
    if bracketed is not None:
        host, port = bracketed[1], bracketed[2] or ""
        is_valid = ":" in host and _is_ip(host)
    elif text.count(":") > 1:
        is_valid = _is_ip(text)
    else:
        host, colon, port = text.partition(":")
        is_number = port.isascii() and port.isdecimal()
        is_valid = _HOST.fullmatch(host) is not None and (is_number or not colon)
    if not is_valid:
        raise ValueError(f"'{text[:80]}' is not an address; write HOST, HOST:PORT, or [IPv6]:PORT")
    if port and not (len(port) <= len(str(PORT_MAX)) and 1 <= int(port) <= PORT_MAX):
        raise ValueError(f"'{port[:80]}' is not a port number from 1 to {PORT_MAX}")
    return host, int(port) if port else None


def _is_ip(text: str) -> bool:
    import ipaddress  # verbs without an address start faster without it

    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True


def _offer(
    method: Method[NoParams, list[ReplyT]], name_of: Callable[[ReplyT], str], incomplete: str
) -> list[CompletionItem]:
    """Query the agent for names to complete. Errors yield no names, as completion cannot display them."""
    try:
        rows = query(method, NoParams(), COMPLETION_USEC)
    except SynodError:
        return []
    found = (name for name in map(name_of, rows) if name.startswith(incomplete))
    # The shell reads one word per line.
    return [CompletionItem(name) for name in found if is_unit_name(name) or is_ticket_name(name)]
