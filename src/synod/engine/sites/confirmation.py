# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides on the leader whether the site may rely on its own record of the manual tickets.

While a site is down, an administrator may force its tickets to another site. So the tickets of a site that
has been down are *unconfirmed* until it has caught up with the other sites, or until they are forced here
(docs/safety.md, 10.8). A site *has been down* if most of its voters have booted since the last check, or are
missing. Restarts of agents and changes of the leader change no boot.
"""

from collections.abc import Callable
from dataclasses import dataclass

from synod.base.ids import NodeName
from synod.engine.context.view import NodeView
from synod.engine.dependencies.readiness import Readiness
from synod.engine.sites.links import Links
from synod.model.rows import boot_of
from synod.model.sites.registry import Registry


@dataclass(frozen=True, slots=True, kw_only=True)
class Check:
    """The result of a check; see the fields of ``SaveMember`` with these names."""

    unconfirmed: tuple[str, ...] = ()
    boots: tuple[tuple[NodeName, str], ...] = ()


class Confirmation:
    """Compares the boots that the nodes announce with those of the last check."""

    def __init__(
        self, view: NodeView, readiness: Readiness, voters: Callable[[], tuple[NodeName, ...]]
    ) -> None:
        self._view = view
        self._readiness = readiness
        self._voters = voters

    def check(self, links: Links, registry: Registry, forced: list[str]) -> Check | None:
        """Return what the log must record; None if it has that, or if a voter has yet to name its boot.

        ``forced`` are the tickets that an administrator forces in the same entry.
        """
        state, table = self._view.state, self._view.state.sites
        is_awaited = not all(map(table.is_informed_for, state.nodes.values()))
        boots = self._boots()
        was_down = not links.is_informed and self._was_down(boots)
        if was_down is None:
            return None
        manual = [one.name for one in registry.tickets if one.settings.is_manual and one.name not in forced]
        unconfirmed = tuple(name for name in manual if was_down or name in table.unconfirmed)
        known = {name: boot for name, boot in (dict(table.boots) | boots).items() if name in state.nodes}
        result = Check(unconfirmed=() if links.is_informed else unconfirmed, boots=tuple(known.items()))
        is_new = result != Check(unconfirmed=table.unconfirmed, boots=table.boots)
        return result if is_awaited or is_new else None

    def _boots(self) -> dict[NodeName, str]:
        """Return the boot of this node and of its peers. The log may still have an earlier boot."""
        view, readiness = self._view, self._readiness
        agents = {name: readiness.agent_of(name) for name in view.connected if readiness.has_route(name)}
        peers = {name: boot_of(agent[0]) for name, agent in agents.items() if agent is not None}
        return {view.me: boot_of(view.boot)} | peers

    def _was_down(self, boots: dict[NodeName, str]) -> bool | None:
        """Whether too few nodes have kept their boot; None if that depends on a peer that is starting."""
        view, before, voters = self._view, dict(self._view.state.sites.boots), self._voters()
        # One of two voters can keep a site up. So can any node, if an external service keeps the log.
        needed, names = max((len(voters) + 1) // 2, 1), voters or tuple(before)
        kept = sum(name in boots and boots[name] == before.get(name) for name in names)
        starting = sum(name in view.connected and name not in boots for name in names)
        return None if kept < needed <= kept + starting else kept < needed
