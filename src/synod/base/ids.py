# SPDX-License-Identifier: LGPL-2.1-or-later
r"""The types of names and identifying numbers. Names are validated once, where they enter the program.

Unit names follow systemd.unit(5): at most 255 characters of letters, digits and ``:-_.\@`` with a type
suffix. Node names follow hostname(7): one label of at most 63 characters. Ticket names are the names that
booth and Pacemaker accept.
"""

import re
from typing import Final, NewType

from synod.early.unit_names import fold_node
from synod.early.unit_names import is_unit_name as is_unit_name  # the generator cannot afford this module

NodeName = NewType("NodeName", str)
"""The name of a node: the first label of its host name, in lower case. It is unique in the cluster."""

UnitName = NewType("UnitName", str)
"""A full unit name with its suffix, such as ``db.service``."""

Term = NewType("Term", int)
"""A Raft term. It is 0 before the first election, and only increases."""

Index = NewType("Index", int)
"""A position in the log. The first entry has the index 1, and 0 means "before the first entry"."""

Epoch = NewType("Epoch", int)
"""The fencing token of a grant: the index of the log entry that made it, so later epochs are higher."""

SITE_TOKEN_PREFIX: Final = "site-"  # noqa: S105 (no secret)
"""Begins a token with which a whole cluster joins the sites, and the id of that token."""

_TICKET = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.:-]{0,62}")
_NODE = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9-]{0,61}[A-Za-z0-9])?")


def is_node_name(text: str) -> bool:
    """Return whether the text is a host name of one label."""
    return _NODE.fullmatch(text) is not None


def node_name(text: str) -> NodeName:
    """Return the name that a user's text stands for. Call this wherever a node's name enters the program."""
    return NodeName(fold_node(text))


def node_of_host(host_name: str) -> NodeName:
    """Return the name under which a machine with this host name joins."""
    return node_name(host_name.partition(".")[0])


def is_ticket_name(text: str) -> bool:
    """Return whether the text can name a ticket: up to 63 letters, digits and ``_.:-``."""
    return _TICKET.fullmatch(text) is not None


def prefix_length_hint(name: str) -> str:
    """Return "; write -24 instead of /24" for an address unit with a slash in its name, else ""."""
    found = re.match(r"synod-address@[^/]+/([0-9]{1,3})(?![0-9])", name)
    return f"; write -{found[1]} instead of /{found[1]}" if found else ""


def state_word(state: str) -> str:
    """Return the word for a node's state. In the log and in JSON, one has its name of release 0.1.0."""
    return "unattended" if state == "unmanaged" else str(state)
