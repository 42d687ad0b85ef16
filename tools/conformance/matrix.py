# SPDX-License-Identifier: LGPL-2.1-or-later
"""The conformance matrix of dependencies, events and unit types, and the unit files of every cell.

Every cell has a unit *db*, which the event affects, and a unit *web*; some cells also have a unit *app*. In
the cluster, each of these units runs on a different node. Only if a command names both db and web, they
share a node, because systemctl stops and restarts the units of its own node.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

ROLES: Final = ("db", "web", "app")
SLOW_SEC: Final = 6
"""How long a slow start takes: that of db while a job times out, every one when a job is cancelled."""
TIMEOUT_SEC: Final = 3
"""Long enough for any start that waits for nothing, also on a busy machine."""
STOP_SEC: Final = 1
"""How long a slow stop takes: what does not wait for it is over sooner."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Rule:
    """Dependencies between the units of a cell: role -> key -> roles, or another value."""

    name: str
    keys: dict[str, dict[str, str]] = field(hash=False)
    starts: tuple[str, ...] = ("web",)
    """What systemctl start is told to start."""
    runs: tuple[str, ...] = ("db", "web")
    """What is started one after the other before anything else happens."""
    failure_limit: int = 0
    """As on one node; above it where systemd itself starts again what has failed."""

    @property
    def roles(self) -> tuple[str, ...]:
        """The units that there are."""
        texts = [value for values in self.keys.values() for value in values.values()]
        named = " ".join((*texts, *self.keys)).split()
        return tuple(role for role in ROLES if role in named)

    @property
    def ordered(self) -> tuple[tuple[str, str], ...]:
        """Pairs of which systemd says whose job comes first; of the others it is chance."""
        return self._pairs("After", "Before")

    @property
    def caused(self) -> tuple[tuple[str, str], ...]:
        """Pairs of which the end of one starts the other: that much of their order is no chance."""
        return self._pairs("OnFailure", "OnSuccess")

    def _pairs(self, *keys: str) -> tuple[tuple[str, str], ...]:
        return tuple(
            (role, other)
            for role, values in self.keys.items()
            for key in keys
            for other in values.get(key, "").split()
        )


def _rule(name: str, web: str = "", db: str = "", app: str = "", **more: object) -> Rule:
    """Make a rule of lines such as ``Requires=db After=db``; a comma stands for the space in a value."""
    texts = {"web": web, "db": db, "app": app}
    keys = {
        role: dict(word.replace(",", " ").split("=") for word in text.split())
        for role, text in texts.items()
        if text
    }
    return Rule(name=name, keys=keys, **more)  # type: ignore[arg-type]


_BOTH: Final = ("db", "web")
RULES: Final = (
    _rule("After=", "After=db", starts=_BOTH),
    _rule("Before=", db="Before=web", starts=_BOTH),
    _rule("Wants=", "Wants=db After=db"),
    _rule("Requires=", "Requires=db After=db"),
    _rule("Requires= alone", "Requires=db"),
    _rule("Requisite=", "Requisite=db After=db"),
    _rule("BindsTo=", "BindsTo=db After=db"),
    _rule("PartOf=", "PartOf=db"),
    _rule("PartOf= After=", "PartOf=db After=db", starts=_BOTH),
    _rule("Upholds=", "Upholds=db", failure_limit=3),
    _rule("Conflicts=", "Conflicts=db"),
    _rule("StopWhenUnneeded=", "Requires=db After=db", db="StopWhenUnneeded=yes", runs=("web",)),
    _rule("StopPropagatedFrom=", "StopPropagatedFrom=db"),
    _rule("PropagatesStopTo=", db="PropagatesStopTo=web"),
    _rule("ReloadPropagatedFrom=", "ReloadPropagatedFrom=db"),
    _rule("PropagatesReloadTo=", db="PropagatesReloadTo=web"),
    _rule("OnFailure=", db="OnFailure=web", starts=("db",), runs=("db",)),
    _rule("OnSuccess=", db="OnSuccess=web", starts=("db",), runs=("db",)),
    _rule("chain", "Requires=db After=db", app="Requires=web After=web", starts=("app",), runs=("app",)),
    _rule("group", "PartOf=db", "Wants=web,app After=web,app", "PartOf=db", starts=("db",), runs=("db",)),
)  # fmt: skip


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """A ``verb`` of systemctl or of node_helper.py, done to a role or what is started."""

    name: str
    verb: str
    role: str = ""
    """Empty: what the rule starts, of which nothing runs beforehand."""
    kinds: tuple[str, ...] = ("notify", "oneshot", "target")
    is_unclean: bool = False
    """Whether every stop takes STOP_SEC, and leaves its unit failed."""
    both: tuple[str, ...] = ()
    """The roles that a command with several units names, in its order.

    Before systemd 262, systemctl makes a request for each. So that the second always meets the jobs of the
    first, every stop and the start of db take STOP_SEC.
    """

    @property
    def needs_running_units(self) -> bool:
        """Whether the rule's units are started beforehand."""
        return self.verb != "start" if self.both else bool(self.role)


_PROCESS: Final = ("notify",)
_START: Final = ("notify", "oneshot")
EVENTS: Final = (
    Event(name="start", verb="start"),
    Event(name="stop", verb="stop", role="db"),
    Event(name="restart", verb="restart", role="db"),
    Event(name="reload", verb="reload", role="db"),
    Event(name="start failure", verb="start", kinds=_START),
    Event(name="crash", verb="kill", role="db", kinds=_PROCESS),
    Event(name="crash, Restart=", verb="kill", role="db", kinds=_PROCESS),
    Event(name="kill", verb="kill", role="web", kinds=_PROCESS),
    Event(name="job timeout", verb="start", kinds=_START),
    Event(name="cancel", verb="cancel", kinds=_START),
    Event(name="unclean stop", verb="stop", role="db", kinds=_PROCESS, is_unclean=True),
    Event(name="unclean restart", verb="restart", role="db", kinds=_PROCESS, is_unclean=True),
)
SEVERAL: Final = tuple(
    Event(name=f"{verb} both, {both[0]} first", verb=verb, both=both, kinds=_PROCESS)
    for verb in ("start", "stop", "restart")
    for both in (_BOTH, _BOTH[::-1])
)
_RULES_OF_SEVERAL: Final = ("After=", "Wants=", "Requires=", "BindsTo=", "PartOf= After=", "chain", "group")


@dataclass(frozen=True, slots=True, kw_only=True)
class Cell:
    """One rule, one event, one type of units."""

    rule: Rule
    event: Event
    kind: str
    number: int = field(compare=False)

    @property
    def title(self) -> str:
        """What a person calls it."""
        return f"{self.rule.name} x {self.event.name} x {self.kind}"

    def unit(self, role: str) -> str:
        """Name the unit of a role."""
        return f"cell{self.number}-{role}.{'target' if self.kind == 'target' else 'service'}"

    @property
    def acted_on(self) -> tuple[str, ...]:
        """The roles that the event's command names."""
        return self.event.both or ((self.event.role,) if self.event.role else self.rule.starts)

    @property
    def ordered(self) -> tuple[tuple[str, str], ...]:
        """``Rule.ordered``, without two named units whose jobs may be in separate transactions."""
        is_required = not self.rule.keys.get("web", {}).keys().isdisjoint(("Requires", "BindsTo"))
        return tuple(pair for pair in self.rule.ordered if is_required or {*pair} != {*self.event.both})

    def place(self, role: str) -> str:
        """Return the role on whose node the unit of a role runs."""
        return "web" if role in self.event.both else role

    def text(self, role: str, node: str = "") -> str:
        """Return the unit file of a role; with a node, the dependencies are those of the cluster."""
        values = self.rule.keys.get(role, {})
        lines = [f"{key}={' '.join(map(self._word, value.split()))}" for key, value in values.items()]
        unit = ["[Unit]", f"Description={self.title}: {role}"]
        if self.event.name == "job timeout" and role == self.rule.starts[-1]:
            unit.append(f"JobTimeoutSec={TIMEOUT_SEC}")
        if node:
            limit = self.rule.failure_limit if role == "db" else 0
            unit += ["[X-Synod]", f"Nodes={node}", f"FailureLimit={limit}"]
        return "\n".join([*unit, *lines, *self._service(role), ""])

    def _word(self, word: str) -> str:
        return self.unit(word) if word in ROLES else word

    def _service(self, role: str) -> list[str]:
        if self.kind == "target":
            return []
        is_db = role == "db"
        is_slow = self.event.name == "cancel" or (is_db and self.event.name == "job timeout")
        is_failing = is_db and self.event.name == "start failure"
        wait = f"sleep {SLOW_SEC}; " if is_slow else ""
        if is_db and self.event.both:
            wait = f"sleep {STOP_SEC}; "
        if self.kind == "oneshot":
            command = f"/bin/sh -c '{wait}{'false' if is_failing else 'true'}'"
            return [
                "[Service]",
                "Type=oneshot",
                "RemainAfterExit=yes",
                f"ExecStart={command}",
                "ExecReload=/bin/true",
            ]
        command = f"{wait}systemd-notify --ready; exec sleep infinity"
        lines = [
            "[Service]",
            "Type=notify",
            "NotifyAccess=all",
            "ExecReload=/bin/true",
            f"ExecStart=/bin/sh -c '{'exit 1' if is_failing else command}'",
        ]
        if is_db and self.event.name == "crash, Restart=":
            lines += ["Restart=on-failure", "RestartSec=200ms"]
        if self.event.is_unclean:
            lines.append(f"ExecStop=/bin/sh -c 'sleep {STOP_SEC}; exit 1'")
        if self.event.both:
            lines.append(f"ExecStop=/bin/sleep {STOP_SEC}")
        return lines


def cells(kinds: tuple[str, ...] = ("notify", "oneshot", "target")) -> Iterator[Cell]:
    """Yield the cells of some types."""
    number = 0
    for rule in RULES:
        for event in (*EVENTS, *(SEVERAL if rule.name in _RULES_OF_SEVERAL else ())):
            for kind in event.kinds:
                number += 1
                if kind in kinds:
                    yield Cell(rule=rule, event=event, kind=kind, number=number)
