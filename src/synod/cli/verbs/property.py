# SPDX-License-Identifier: LGPL-2.1-or-later
"""The verb that sets properties of the whole cluster."""

import click
from click.shell_completion import CompletionItem

from synod.api import methods
from synod.api.parameters import PropertyParams
from synod.cli.common.names import ParamType
from synod.cli.common.options import Session, pass_session, request_options
from synod.model.attributes import PROPERTIES, check_property


class Property(ParamType):
    """``NAME=VALUE`` for a property of the cluster, converted to (name, value)."""

    name = "property"

    def convert(
        self, value: str | tuple[str, str], param: click.Parameter | None, ctx: click.Context | None
    ) -> tuple[str, str]:
        """Return name and value."""
        if isinstance(value, tuple):
            return value
        name, equals, word = value.partition("=")
        try:
            check_property(name, word)
        except ValueError as error:
            self.fail(str(error), param, ctx)
        if not equals:
            self.fail(f"write {name}=VALUE; {name}= resets it", param, ctx)
        return name, word

    def shell_complete(
        self, ctx: click.Context, param: click.Parameter, incomplete: str
    ) -> list[CompletionItem]:
        """Offer the listed values of every property."""
        found = (f"{name}={word}" for name, words in PROPERTIES.items() for word in words)
        return [CompletionItem(text) for text in found if text.startswith(incomplete)]


@click.command("set-property")
@click.argument("assignment", type=Property(), metavar="NAME=VALUE")
@request_options
@pass_session
def set_property(session: Session, assignment: tuple[str, str]) -> None:
    """Set a property of the whole cluster, such as Strategy=balanced.

    An empty VALUE resets the property to its default.
    """
    name, value = assignment
    session.change(methods.SET_PROPERTY, PropertyParams(name=name, value=value))
