# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checks what the members of groups have sent and received, in the simulation and on real nodes.

Besides the promises of synod-groups(7), it checks that a register on top of a group is linearizable. Each
message exchanges the register's value for its own name. The sender's answer is the previous message that the
sender itself has received; a member that has received none yet has no answer.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise

from simtest.core import linearizability
from simtest.core.history import Call, Operation, Value
from simtest.core.violation import ViolationError

MESSAGE = "message"
Delivered = tuple[str, str, object]
"""A member with MESSAGE and the message's name, or with the reason of a change and the resulting members."""


@dataclass(eq=False)
class History:
    """The record of one member. Its messages have the names NAME/0, NAME/1 and so on."""

    name: str
    group: str
    events: list[Delivered] = field(default_factory=list)
    calls: dict[str, Operation] = field(default_factory=dict)
    value: str | None = None

    def send(self, now: int) -> str:
        text = f"{self.name}/{len(self.calls)}"
        self.calls[text] = Operation(client=self.name, key=self.group, call=("exchange", text), begun=now)
        return text

    def message(self, text: str, now: int) -> None:
        self.events.append((text.partition("/")[0], MESSAGE, text))
        if text in self.calls and self.value is not None:
            self.calls[text] = replace(self.calls[text], ended=now, answer=self.value)
        self.value = text

    def change(self, member: str, reason: str, members: Sequence[str]) -> None:
        self.events.append((member, str(reason), tuple(members)))


def require(condition: object, text: str) -> None:
    if not condition:
        raise ViolationError(text)


def check_histories(histories: Sequence[History], survivors: Sequence[History]) -> None:
    """Raise ViolationError. ``survivors`` are still members, and have had the time to receive everything."""
    for history in histories:
        check_member(history)
    following: dict[Delivered, Delivered] = {}
    for history in histories:
        for event, after in pairwise(history.events):
            other = following.setdefault(event, after)
            require(other == after, f"order: after {event}, {history.name} got {after}, another got {other}")
    for history in survivors:
        require(history.events, f"progress: {history.name} has not joined")
        missed = following.get(history.events[-1])
        require(missed is None, f"agreement: {history.name} lacks {missed}")
        for first in (other.events[0] for other in histories if other.events):
            is_known = history.name not in first[2] or first in history.events
            require(is_known, f"agreement: {history.name} lacks {first}")
    for history in histories:
        own = [event for event in history.events if event[0] == history.name]
        if history in survivors or (own and own[-1][1] == "left"):
            texts = [text for _, kind, text in own if kind == MESSAGE]
            require(texts == list(history.calls), f"progress: {history.name} lacks messages of its own")
    check_register(histories, following)


def check_member(history: History) -> None:
    name, events = history.name, history.events
    require(len(set(events)) == len(events), f"integrity: {name} got something twice")
    require(not events or events[0][:2] == (name, "joined"), f"membership: {name} lacks its own join")
    members, expected = events[0][2] if events else (), {name: 0}
    for member, kind, detail in events[1:]:
        require((member in members) != (kind == "joined"), f"membership: {kind} of {member} in {members}")
        if kind == MESSAGE:
            number = int(detail.partition("/")[2])
            require(expected.get(member, number) == number, f"sender order: {name} got {detail} too early")
            expected[member] = number + 1
        else:
            members = (*members, member) if kind == "joined" else tuple(m for m in members if m != member)
            require(members == detail, f"membership: {name} got {detail} instead of {members}")
            expected[member] = 0


def exchange(state: Value, call: Call) -> tuple[Value, Value]:
    return call[1], state


def check_register(histories: Sequence[History], following: dict[Delivered, Delivered]) -> None:
    """Check a register for each life of a group, which begins when a member joins an empty group."""
    calls = {text: call for history in histories for text, call in history.calls.items()}
    for event in {one.events[0] for one in histories if one.events} - set(following.values()):
        order = []
        while event := following.get(event):
            order += [calls[event[2]]] if event[1] == MESSAGE else []
        refusal = linearizability.check(order, exchange, None, order)
        require(refusal is None, f"linearizability: {refusal}")
