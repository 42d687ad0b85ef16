# SPDX-License-Identifier: LGPL-2.1-or-later
"""The library for applications; see synod(3). It uses only org.synod1(5), and needs no privilege."""

from synod.client import errors
from synod.client.asynchronous import Client
from synod.client.blocking import BlockingClient
from synod.client.cluster import Identity, Node, Status, Unit
from synod.client.groups import BlockingGroup, Group, Message
from synod.client.locks import Holder, Leader, Lock
from synod.client.recovery import BlockingInhibitor, Inhibitor
from synod.model.events.records import Event, EventKind
from synod.net.group_frames import Change, Member, Reason

__all__ = [
    "BlockingClient",
    "BlockingInhibitor",
    "Client",
    "Event",
    "EventKind",
    "Holder",
    "Identity",
    "Inhibitor",
    "Leader",
    "Lock",
    "Node",
    "Status",
    "Unit",
    "errors",
    "BlockingGroup",
    "Change",
    "Group",
    "Member",
    "Message",
    "Reason",
]
