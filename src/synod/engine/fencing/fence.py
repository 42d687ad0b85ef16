# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fence orders: the leader's side, which tries one device after the other, and the side that has the device.

A device that confirms is a proof, whenever its answer comes; one that fails or never answers is none. An
order is for an incarnation: a machine that has booted since is left alone.
"""

from dataclasses import dataclass, field
from typing import Final

from synod.base.ids import NodeName
from synod.base.messages import PRIORITY_ERROR, PRIORITY_NOTICE, MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals, alarm
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Fence
from synod.engine.protocol.messages import FenceDone, FenceOrder
from synod.model.commands import Fenced, NodeState, Proof
from synod.model.rows import NodeRow
from synod.model.state import ClusterState

RETRY_USEC: Final = Usec(5 * USEC_PER_SEC)
"""After every device has failed."""
ANSWER_USEC: Final = Usec(60 * USEC_PER_SEC)
"""After which a device that does not answer has failed; slow ones take half a minute."""


def hint(name: NodeName) -> str:
    """Say what an administrator can do about a node that nobody can fence."""
    return (
        "Its units stay down until it is back, or until you confirm that it has no power: "
        f"synodctl confirm-off {name} --yes"
    )


@dataclass(slots=True)
class _Case:
    """One node that is to be fenced."""

    order: int = 0
    fencer: NodeName | None = None
    until: Usec | None = None
    """While an order is out: when it has failed. Else: when to try again."""
    tried: dict[NodeName, None] = field(default_factory=dict)
    told: str = ""
    """The last alarm about it."""


class Fencing:
    """Both sides of every fence order."""

    def __init__(self, view: NodeView, proposals: Proposals) -> None:
        self._view = view
        self._proposals = proposals
        self._cases: dict[NodeName, _Case] = {}
        self._taken: dict[int, tuple[NodeName, FenceOrder]] = {}
        self._telling: dict[NodeName, None] = {}
        """Nodes for which a proof is on its way into the log."""
        self._proved_off: dict[NodeName, None] = {}
        """Nodes that were proved to be off, and were not heard since."""
        self._count = 0

    @property
    def deadline(self) -> list[Usec]:
        """When to look at the cases again."""
        return [case.until for case in self._cases.values() if case.until is not None]

    # The leader's side

    def order(self, name: NodeName, row: NodeRow) -> None:
        """See to it that a device is at work, if there is one and no proof is on its way into the log.

        While the cluster is paused nobody is fenced: somebody may be at the cables.
        """
        if self._view.state.is_paused:
            self._cases.pop(name, None)
            return
        if name in self._telling:
            return
        view, case = self._view, self._cases.setdefault(name, _Case())
        if case.fencer is not None:
            is_near = case.fencer == view.me or case.fencer in view.connected
            if is_near and case.until is not None and case.until > view.now:
                return
            self._failed(name, case, "no answer" if is_near else f"'{case.fencer}' is gone")
        if case.until is not None and case.until > view.now:
            return
        fencers = _fencers(view.state, name)
        near = [node for node in fencers if node == view.me or node in view.connected]
        left = [node for node in near if node not in case.tried]
        if left:
            self._send(name, row, case, view.me if view.me in left else left[0])
        elif case.tried:
            case.tried.clear()
            case.until = Usec(view.now + RETRY_USEC)
        elif not row.has_watchdog:
            lack = "no node that is here has a device for it" if fencers else "it has no fence device"
            self._alarm(name, case, f"{lack}, and no fuse")

    def _send(self, name: NodeName, row: NodeRow, case: _Case, fencer: NodeName) -> None:
        self._count += 1
        case.order, case.fencer = self._count, fencer
        case.until = Usec(self._view.now + ANSWER_USEC)
        case.tried[fencer] = None
        order = FenceOrder(order=case.order, target=name, boot=row.boot)
        if fencer == self._view.me:
            self.take(fencer, order)
        else:
            self._view.outbox.send(fencer, order)

    def _failed(self, name: NodeName, case: _Case, text: str) -> None:
        case.fencer = case.until = None
        self._view.outbox.report(
            MessageId.FENCING_FAILED, PRIORITY_ERROR, f"Fencing '{name}' failed, retrying: {text}."
        )
        self._alarm(name, case, text)

    def _alarm(self, name: NodeName, case: _Case, text: str) -> None:
        """Tell all nodes, and whoever asks them, why a node's units stay down; each reason once."""
        if case.told == text:
            return
        case.told = text
        told = f"'{name}' cannot be fenced: {text}. {hint(name)}"
        alarm(self._view, self._proposals, MessageId.FENCING_FAILED, told, node=name)

    def hear_done(self, message: FenceDone) -> None:
        """Take a device's answer."""
        row = self._view.state.nodes.get(message.target)
        case = self._cases.get(message.target)
        if message.is_confirmed and row is not None and row.boot == message.boot:
            text = f"a fence device confirmed it ({message.text})"
            self.proved(message.target, row, Proof.DEVICE, text)
        if case is not None and case.fencer is not None and case.order == message.order:
            if message.is_confirmed:
                case.fencer = case.until = None
                self._proved_off[message.target] = None
            else:
                self._failed(message.target, case, message.text)

    def proved(self, name: NodeName, row: NodeRow, proof: Proof, text: str) -> None:
        """Commit that nothing of a node's incarnation runs any more."""
        if name in self._telling:
            return
        self._telling[name] = None
        self._view.outbox.report(
            MessageId.NODE_FENCED, PRIORITY_NOTICE, f"'{name}' runs nothing any more: {text}."
        )
        fenced = Fenced(
            node=name, boot=row.boot, proof=proof, by=self._view.me, text=text, since=row.since
        )
        self._proposals.put(fenced, lambda _: self._telling.pop(name, None))

    def forget(self, name: NodeName) -> None:
        """End the case of a node that is heard again."""
        self._cases.pop(name, None)
        self._proved_off.pop(name, None)

    def take_word(self, name: NodeName) -> None:
        """Take an administrator's word that a node is off which nobody hears."""
        self._proved_off[name] = None

    def is_proved_off(self, name: NodeName) -> bool:
        """Whether a node was off after the last word from it.

        What a device answers to an order that was given before that word proves nothing of the sort.
        """
        return name in self._proved_off

    # The device's side

    def take(self, peer: NodeName, order: FenceOrder) -> None:
        """Fence a node for the leader, if it is still the incarnation that was meant."""
        row = self._view.state.nodes.get(order.target)
        if row is None or row.boot != order.boot or order.target in self._view.connected:
            self._answer(peer, order, is_confirmed=False, text="it is back")
            return
        self._count += 1
        self._taken[self._count] = (peer, order)
        self._view.outbox.put(Fence(order=self._count, target=order.target))

    def reported(self, number: int, *, is_confirmed: bool, text: str) -> None:
        """Pass on what the device answered."""
        taken = self._taken.pop(number, None)
        if taken is not None:
            self._answer(*taken, is_confirmed=is_confirmed, text=text)

    def _answer(self, peer: NodeName, order: FenceOrder, *, is_confirmed: bool, text: str) -> None:
        done = FenceDone(
            order=order.order, target=order.target, boot=order.boot, is_confirmed=is_confirmed, text=text
        )
        if peer == self._view.me:
            self.hear_done(done)
        else:
            self._view.outbox.send(peer, done)


def _fencers(state: ClusterState, target: NodeName) -> list[NodeName]:
    """List who could fence a node, by name; a node does not fence itself."""
    return sorted(
        name
        for name, row in state.nodes.items()
        if target in row.fences and name != target and row.state is NodeState.ONLINE
    )
