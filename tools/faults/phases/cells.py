# SPDX-License-Identifier: LGPL-2.1-or-later
"""The matrix of phases of a dependency and faults, with the expected outcome of each cell. Pure.

Each phase has its own units, so that one fault hits all phases at once. *db* runs on one node and its
dependents on another; the third node leads unless the fault names a leader. However a fault ends a command,
the phase fixes the desired states, and the units that run after the repair. ``expected`` gives the units
that run during the fault, with the rule that requires it.
"""

from dataclasses import dataclass
from typing import Final

PROVIDER: Final = "node1"
DEPENDENT: Final = "node2"
OTHER: Final = "node3"
NODES: Final = (PROVIDER, DEPENDENT, OTHER)

DB: Final = "db"
AID: Final = "aid"
"""What web only wants: nobody else needs it, and it stops when nobody does."""
WEB: Final = "web"
BOUND: Final = "bound"
HOMES: Final = {DB: PROVIDER, AID: PROVIDER, WEB: DEPENDENT, BOUND: DEPENDENT}
ALL: Final = tuple(HOMES)

START_SEC: Final = 3
"""How long db takes to start."""
STOP_SEC: Final = 2
"""How long its dependents take to stop: begun after two seconds without a lease, in time before its end."""
TIMEOUT_SEC: Final = 15
"""DependencyTimeoutSec= of all units."""
SLACK_SEC: Final = 5.0
"""What a step may take beyond its own time: an agent's restart or an election, on a busy machine."""
LOSS_SEC: Final = 8.0
"""Until a lost node's lease is certainly over, by the log's word: ``synodctl bounds`` and a second more."""

_KEYS: Final = {
    DB: "",
    AID: "StopWhenUnneeded=yes\n",
    WEB: "Requires={db}\nWants={aid}\nAfter={db}\n",
    BOUND: "BindsTo={db}\nAfter={db}\n",
}
_TIMES: Final = {
    DB: f"ExecStartPre=/bin/sleep {START_SEC}\n",
    AID: "",
    WEB: f"ExecStop=/bin/sleep {STOP_SEC}\n",
    BOUND: f"ExecStop=/bin/sleep {STOP_SEC}\n",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Command:
    """What somebody types."""

    node: str
    verb: str
    roles: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Phase:
    """Where a dependency is when the fault comes."""

    name: str
    text: str
    is_up: bool = True
    """Whether all units run beforehand."""
    commands: tuple[Command, ...] = ()
    moment: tuple[str, str] = ("", "")
    """A role and the state in which the fault finds it; empty: the fault comes before the commands."""
    takes_sec: int = 0
    """What the commands take at least from then on."""
    after: tuple[str, ...] = ALL
    """The units that run after the repair; only db's desired state can have become stopped."""

    def unit(self, role: str) -> str:
        """Name the phase's unit of a role."""
        return f"{self.name}-{role}.service"


_START: Final = tuple(Command(node=node, verb="start", roles=(WEB, BOUND)) for node in (DEPENDENT, OTHER))
_RESTART: Final = (Command(node=PROVIDER, verb="restart", roles=(DB,)),)
LATE: Final = Phase(
    name="late",
    text="a start comes right after the fault",
    is_up=False,
    commands=_START,
    takes_sec=START_SEC,
)
WAITING: Final = Phase(
    name="waiting",
    text="a start waits for the provider",
    is_up=False,
    commands=_START,
    moment=(DB, "activating"),
    takes_sec=START_SEC,
)
RUNNING: Final = Phase(name="running", text="all of them run")
STOPPING: Final = Phase(
    name="stopping",
    text="a stop waits for the dependents",
    commands=(Command(node=PROVIDER, verb="stop", roles=(DB,)),),
    moment=(WEB, "deactivating"),
    takes_sec=STOP_SEC,
    after=(AID,),
)
RESTARTING: Final = Phase(
    name="restarting",
    text="a restart waits for the dependents",
    commands=_RESTART,
    moment=(WEB, "deactivating"),
    takes_sec=STOP_SEC + START_SEC,
)
RETURNING: Final = Phase(
    name="returning",
    text="a restarted provider is on its way up",
    commands=_RESTART,
    moment=(DB, "activating"),
    takes_sec=START_SEC,
)
PHASES: Final = (LATE, WAITING, RUNNING, STOPPING, RESTARTING, RETURNING)


def unit_files() -> dict[str, str]:
    """Return the text of every unit file, the same on all nodes."""
    files = {}
    for phase in PHASES:
        names = {role: phase.unit(role) for role in ALL}
        for role, node in HOMES.items():
            files[names[role]] = (
                f"[Unit]\nDescription={role} of the phase '{phase.name}'\nStartLimitIntervalSec=0\n"
                f"[X-Synod]\nWhere=name={node}\n"  # unlike Nodes=, it leaves the unit under the lease
                f"DependencyTimeoutSec={TIMEOUT_SEC}\n{_KEYS[role].format(**names)}"
                f"[Service]\nExecStart=/bin/sleep infinity\n{_TIMES[role]}"
            )
    return files


@dataclass(frozen=True, slots=True, kw_only=True)
class Fault:
    """What goes wrong."""

    name: str
    text: str
    kills: tuple[str, ...] = ()
    """Nodes whose agents are killed."""
    powers_off: str = ""
    """The node that loses power."""
    cuts: tuple[tuple[str, str], ...] = ()
    """Ways on which nothing arrives any more: from, to."""
    leader: str = OTHER
    """Who leads when it happens; empty: as it comes."""

    @property
    def loses(self) -> str:
        """The node that the others have to take for lost; empty if there is none."""
        ends = {node for way in self.cuts for node in way}
        middle = [node for node in ends if all(node in way for way in self.cuts)]
        return self.powers_off or (middle[0] if len(middle) == 1 else "")


def _around(node: str) -> tuple[tuple[str, str], ...]:
    others = [name for name in NODES if name != node]
    return tuple(way for other in others for way in ((node, other), (other, node)))


_THERE: Final = (PROVIDER, DEPENDENT)
_BACK: Final = (DEPENDENT, PROVIDER)
FAULTS: Final = (
    Fault(name="kill-provider", text="kill -9 of the provider's agent", kills=(PROVIDER,)),
    Fault(name="kill-dependent", text="kill -9 of the dependents' agent", kills=(DEPENDENT,)),
    Fault(name="kill-leader", text="kill -9 of the leader", kills=(OTHER,)),
    Fault(name="kill-all", text="kill -9 of all agents", kills=NODES),
    Fault(name="power-provider", text="power loss of the provider's node", powers_off=PROVIDER),
    Fault(name="power-dependent", text="power loss of the dependents' node", powers_off=DEPENDENT),
    Fault(name="power-leader", text="power loss of the leader's node", powers_off=OTHER),
    Fault(name="cut-there", text="link cut from provider to dependents", cuts=(_THERE,)),
    Fault(name="cut-back", text="link cut from dependents to provider", cuts=(_BACK,)),
    Fault(name="cut-both", text="link cut both ways", cuts=(_THERE, _BACK)),
    Fault(name="alone-provider", text="provider's node cut off from all", cuts=_around(PROVIDER)),
    Fault(name="alone-dependent", text="dependents' node cut off from all", cuts=_around(DEPENDENT)),
    Fault(
        name="kill-provider-leads",
        text="kill -9 of the provider's agent, which leads",
        kills=(PROVIDER,),
        leader=PROVIDER,
    ),
    Fault(
        name="power-provider-leads",
        text="power loss of the provider's node, which leads",
        powers_off=PROVIDER,
        leader=PROVIDER,
    ),
    Fault(
        name="power-dependent-leads",
        text="power loss of the dependents' node, which leads",
        powers_off=DEPENDENT,
        leader=DEPENDENT,
    ),
    Fault(
        name="cut-provider-leads",
        text="link cut both ways, the provider leads",
        cuts=(_THERE, _BACK),
        leader=PROVIDER,
    ),
    Fault(
        name="cut-dependent-leads",
        text="link cut both ways, the dependents lead",
        cuts=(_THERE, _BACK),
        leader=DEPENDENT,
    ),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Expected:
    """What has to come of a phase while a fault lasts."""

    runs: tuple[str, ...]
    rule: str
    is_refused: bool | None = False
    """Whether the commands fail, and say why; None: either will do. A node without power owes no answer."""
    within_sec: float = SLACK_SEC
    """How long the answers may take, beyond the commands' own time."""
    is_stop_ordered: bool = True
    """Whether db may only go down after its dependents."""


_REFUSED_SEC: Final = TIMEOUT_SEC + SLACK_SEC
_EXPECTED: Final = {
    PROVIDER: {
        (LATE, WAITING): Expected(
            runs=(), is_refused=True, within_sec=_REFUSED_SEC,
            rule="DependencyTimeoutSec=: the start fails at the latest then, and the desired state stays"),
        (RUNNING,): Expected(
            runs=(WEB,), is_stop_ordered=False,
            rule="Requires= runs on as after a crash, BindsTo= does not (safety.md 5.1)"),
        (STOPPING,): Expected(
            runs=(), is_stop_ordered=False,
            rule="who cannot be reached is not waited for when the lease runs out (safety.md 3.2)"),
        (RESTARTING,): Expected(
            runs=(), is_refused=True, within_sec=_REFUSED_SEC, is_stop_ordered=False,
            rule="nothing is started without a lease (safety.md 3.2)"),
        (RETURNING,): Expected(
            runs=(), is_refused=None, is_stop_ordered=False,
            rule="a start that is over before the lease runs short has succeeded (safety.md 3.2)"),
    },
    DEPENDENT: {
        (LATE, WAITING): Expected(
            runs=(DB, AID), is_refused=True, within_sec=_REFUSED_SEC,
            rule="DependencyTimeoutSec=: the start fails at the latest then, and the desired state stays"),
        (RUNNING, RETURNING): Expected(
            runs=(DB, AID), rule="a provider does not depend on what needs it"),
        (STOPPING,): Expected(
            runs=(AID,), within_sec=LOSS_SEC + SLACK_SEC,
            rule="a lost node is waited for until it certainly runs nothing (safety.md 5.4)"),
        (RESTARTING,): Expected(
            runs=(DB, AID), within_sec=LOSS_SEC + SLACK_SEC,
            rule="a lost node is waited for until it certainly runs nothing (safety.md 5.4)"),
    },
}  # fmt: skip
"""By the node that is lost."""


def expected(phase: Phase, fault: Fault) -> Expected:
    """Return what has to come of a phase."""
    for phases, found in _EXPECTED.get(fault.loses, {}).items():
        if phase in phases:
            return found
    return Expected(runs=phase.after, rule="an agent, a link or a leader may be missing for a while")
