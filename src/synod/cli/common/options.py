# SPDX-License-Identifier: LGPL-2.1-or-later
"""Options that many commands share, and the session that stores their values.

As with systemctl, these options are accepted both before and after the verb. ``output`` and ``client``
implement their effects.
"""

import os
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, TypeVar, overload

import click

from synod.api.client import AgentError, Question, ask
from synod.api.methods import Method, ReplyT
from synod.api.parameters import NoParams
from synod.api.validation import ParamsT
from synod.api.wire import Reply
from synod.base.usec import Usec
from synod.cli.common.client import CHANGE_USEC, QUERY_USEC, UNITS_USEC, open_connection
from synod.cli.common.names import Span
from synod.cli.common.output import JSON_MODES, Output

Command = TypeVar("Command", bound=Callable[..., object])

SETTINGS: Final[dict[str, Any]] = {"help_option_names": ["-h", "--help"], "max_content_width": 100}


@dataclass(slots=True, kw_only=True)
class Session:
    """The options of this invocation, and methods that send requests to the agent with them."""

    output: Output = field(default_factory=Output)
    timeout_usec: Usec | None = None
    may_ask_password: bool = True
    may_page: bool = True

    def open_pager(self) -> None:
        """Page the rest of the verb's output if it is long. The verb must neither prompt nor follow."""
        if self.may_page and sys.stdout.isatty():
            from synod.cli.common.pager import paged  # a script starts faster without it

            click.get_current_context().with_resource(paged())

    @overload
    def query(self, method: Method[NoParams, ReplyT]) -> ReplyT: ...
    @overload
    def query(self, method: Method[ParamsT, ReplyT], params: ParamsT) -> ReplyT: ...
    def query(self, method: Method[Any, ReplyT], params: object = None) -> ReplyT:
        """Send a query and return its data. Raises AgentError if the reply has a nonzero status."""
        answer = self.inquire(method, params)
        if answer.status:
            raise AgentError(answer.text or f"the agent cannot answer '{method.name}'", answer.status)
        return answer.data

    @overload
    def inquire(self, method: Method[NoParams, ReplyT]) -> Reply[ReplyT]: ...
    @overload
    def inquire(self, method: Method[ParamsT, ReplyT], params: ParamsT) -> Reply[ReplyT]: ...
    def inquire(self, method: Method[Any, ReplyT], params: object = None) -> Reply[ReplyT]:
        """Send a query and return the whole reply, which may have both data and a nonzero status."""
        return self._ask(method, params or {}, QUERY_USEC, is_query=True)

    def check(self, method: Method[ParamsT, ReplyT], params: ParamsT) -> ReplyT:
        """Send a query that may take as long as a change, and return its data. Raises AgentError."""
        return self._ask(method, params, CHANGE_USEC, is_query=True).data

    @overload
    def change(self, method: Method[NoParams, ReplyT]) -> Reply[ReplyT]: ...
    @overload
    def change(
        self, method: Method[ParamsT, ReplyT], params: ParamsT, *, waits_for_units: bool = False
    ) -> Reply[ReplyT]: ...
    def change(
        self, method: Method[Any, ReplyT], params: object = None, *, waits_for_units: bool = False
    ) -> Reply[ReplyT]:
        """Request a change, and print the agent's message on standard error."""
        self.output.is_verbose = self.output.is_verbose or waits_for_units
        answer = self._ask(
            method, params or {}, UNITS_USEC if waits_for_units else CHANGE_USEC, is_query=False
        )
        self.output.note(answer.text)
        return answer

    def long_change(self, method: Method[ParamsT, ReplyT], params: ParamsT) -> Reply[ReplyT]:
        """Request a change whose timeouts the agent enforces. The caller prints the agent's message."""
        return self._ask(method, params, UNITS_USEC, is_query=False)

    def _ask(
        self, method: Method[ParamsT, ReplyT], params: ParamsT, timeout: Usec, *, is_query: bool
    ) -> Reply[ReplyT]:
        question = Question(
            method=method,
            params=params,
            timeout_usec=self.timeout_usec or timeout,
            is_query=is_query,
        )
        with (
            open_connection(question, may_ask_password=self.may_ask_password and not is_query) as connection,
            # Its messages would disturb a password prompt, so it begins after that.
            self.output.waiting("the agent" if is_query else f"'{method.name}'"),
        ):
            return ask(connection, question, self.output.progress)


class OtherHost(Exception):  # noqa: N818 (not an error)
    """Ends the parsing at --host, because only the host in ``args[0]`` can check the other arguments."""


pass_session = click.make_pass_decorator(Session, ensure=True)


def _stores(act: Callable[[Session, Any], None]) -> Callable[[click.Context, click.Parameter, Any], None]:
    """Return an option callback that stores the value in the session, if the option was given."""

    def callback(context: click.Context, _: click.Parameter, value: Any) -> None:
        if value is not None and value is not False:
            act(context.ensure_object(Session), value)

    return callback


def with_json_mode(arguments: Sequence[str]) -> list[str]:
    """Give a bare --json its mode: pretty on a terminal and short otherwise, like -j of systemd's tools.

    An optional value in click would take the verb of ``--json status`` for the mode.
    """
    words = list(arguments)
    for place, (word, following) in enumerate(zip(arguments, [*arguments[1:], ""], strict=False)):
        is_lock = word == "lock" and all(earlier.startswith("-") for earlier in arguments[:place])
        if word == "--" or is_lock or (word, following) == ("lab", "exec"):
            break
        if word == "--json" and following not in JSON_MODES:
            words[place] = "--json=pretty" if sys.stdout.isatty() else "--json=short"
    return words


def _set_json(session: Session, value: str) -> None:
    session.output.json_mode = value


def _set_quiet(session: Session, _: bool) -> None:
    session.output.is_quiet = True


def _set_verbose(session: Session, _: bool) -> None:
    session.output.is_verbose = True


def _hide_legend(session: Session, _: bool) -> None:
    session.output.has_legend = False


def _set_timeout(session: Session, value: Usec) -> None:
    session.timeout_usec = value


def _forbid_password(session: Session, _: bool) -> None:
    session.may_ask_password = False


def _select_host(context: click.Context, _: click.Parameter, hosts: tuple[str, ...]) -> None:
    if hosts and not context.resilient_parsing:
        raise OtherHost(*hosts) if len(hosts) == 1 else click.BadParameter("give only one host")


def use_utc() -> None:
    """Make UTC the time zone in which this process prints and reads times."""
    os.environ["TZ"] = "UTC"
    time.tzset()


def _forbid_pager(session: Session, _: bool) -> None:
    session.may_page = False


json_option = click.option(
    "--json",
    type=click.Choice(JSON_MODES),
    default=None,
    expose_value=False,
    callback=_stores(_set_json),
    help="Print data as JSON, on one line or indented; the mode is optional.",
)
no_legend_option = click.option(
    "--no-legend",
    is_flag=True,
    expose_value=False,
    callback=_stores(_hide_legend),
    help="Do not print column headers and totals.",
)
no_pager_option = click.option(
    "--no-pager",
    is_flag=True,
    expose_value=False,
    callback=_stores(_forbid_pager),
    help="Never use a pager.",
)
utc_option = click.option(
    "--utc",
    is_flag=True,
    expose_value=False,
    callback=_stores(lambda *_: use_utc()),
    help="Print and read times in UTC instead of local time.",
)
quiet_option = click.option(
    "-q",
    "--quiet",
    is_flag=True,
    expose_value=False,
    callback=_stores(_set_quiet),
    help="Print errors and data only.",
)
verbose_option = click.option(
    "-v",
    "--verbose",
    is_flag=True,
    expose_value=False,
    callback=_stores(_set_verbose),
    help="Print progress messages even if standard error is not a terminal.",
)
timeout_option = click.option(
    "--timeout",
    type=Span(),
    metavar="SPAN",
    default=None,
    expose_value=False,
    callback=_stores(_set_timeout),
    help="Stop waiting for the result after this time, such as 30s.",
)
host_option = click.option(
    "-H",
    "--host",
    metavar="[USER@]HOST",
    multiple=True,
    is_eager=True,
    expose_value=False,
    callback=_select_host,
    help="Run the command on another machine, through ssh.",
)
no_ask_password_option = click.option(
    "--no-ask-password",
    is_flag=True,
    expose_value=False,
    callback=_stores(_forbid_password),
    help="Do not ask for a password if polkit requires one.",
)


def _all(*options: Callable[[Command], Command]) -> Callable[[Command], Command]:
    def decorate(command: Command) -> Command:
        for option in reversed(options):
            command = option(command)
        return command

    return decorate


request_options = _all(quiet_option, verbose_option, timeout_option, host_option, no_ask_password_option)
"""For every command that sends a request to the agent."""
data_options = _all(json_option, no_legend_option, no_pager_option, utc_option)
"""For every command that prints data."""
