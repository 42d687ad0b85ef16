# SPDX-License-Identifier: LGPL-2.1-or-later
"""Combines the nodes' findings about their network links, for ``synodctl status`` and ``list-nodes``."""

from typing import Final

from synod.base.ids import NodeName
from synod.base.links import LINKS_FACT, LinkState, most_specific, parse_findings, split_addresses
from synod.engine.cluster.suspicion import Suspicions
from synod.engine.context.view import NodeView
from synod.model.commands import NodeState

PAIRS_SHOWN: Final = 3
"""How many pairs of nodes a warning names. A failed switch affects all of them."""

_WARNINGS: Final = {
    LinkState.DOWN: "link {link} is down {pairs}; check the interfaces, cables, switches and firewalls",
    LinkState.NO_TCP: "link {link} passes UDP, but TCP connections fail {pairs}; open TCP port {port} in "
    "both directions in the firewalls",
    LinkState.ONE_WAY: "link {link} works one way only: no packets arrive {pairs}; check the firewalls, "
    "the routes and rp_filter",
    LinkState.SMALL_PACKETS: "link {link} passes only small packets {pairs}; set the same MTU on all "
    "interfaces and switches of that network, and let ICMP pass",
}


def is_alive(view: NodeView, suspicions: Suspicions, node: NodeName) -> bool:
    """Return whether a node's agent is known to run, so that its facts are current."""
    if node == view.me or view.is_in_contact(node):
        return True
    row = view.state.nodes.get(node)
    is_isolated = not view.connected and view.parent is None
    is_online = row is not None and row.state is NodeState.ONLINE
    return is_online and not is_isolated and not suspicions.accusers(node)


class LinkStatus:
    """The state of all links at one moment."""

    def __init__(self, view: NodeView, suspicions: Suspicions) -> None:
        self._nodes = nodes = view.state.nodes
        self._addresses = {name: split_addresses(row.address) for name, row in nodes.items()}
        self._alive = {name: None for name in sorted(nodes) if is_alive(view, suspicions, name)}
        self._found: dict[tuple[NodeName, NodeName, int], LinkState] = {}
        """The findings by source, peer and link."""
        self._towards: dict[tuple[NodeName, int], list[LinkState]] = {}
        for source in self._alive:
            for peer, link, state in parse_findings(suspicions.fact(source, LINKS_FACT)):
                if all(link < len(self._addresses.get(name, ())) for name in (source, peer)):
                    self._found[source, peer, link] = state
                    self._towards.setdefault((peer, link), []).append(state)

    def links_of(self, node: NodeName) -> list[tuple[str, LinkState]]:
        """Return the address and the state of each of a member's links."""
        return [(address, self._state(node, link)) for link, address in enumerate(self._addresses[node])]

    def _state(self, node: NodeName, link: int) -> LinkState:
        own = self._found.get((node, node, link), LinkState.UP) if node in self._alive else LinkState.UNKNOWN
        return own if own is LinkState.UP else most_specific([own, *self._towards.get((node, link), ())])

    @property
    def warnings(self) -> list[str]:
        """One line for each kind of fault on each link. Of two ends, the more specific finding counts."""
        groups: dict[tuple[int, LinkState], list[tuple[NodeName, NodeName]]] = {}
        for (source, peer, link), state in self._found.items():
            reverse = self._found.get((peer, source, link), LinkState.UP)
            is_chosen = source < peer if reverse is state else most_specific([state, reverse]) is state
            if state.is_fault and is_chosen:
                groups.setdefault((link, state), []).append((source, peer))
        return [self._warning(*key, pairs) for key, pairs in sorted(groups.items())]

    def _warning(self, link: int, state: LinkState, pairs: list[tuple[NodeName, NodeName]]) -> str:
        form = "from {} to {}" if state is LinkState.ONE_WAY else "between {} and {}"
        shown = [
            form.format(*(f"{name} ({self._addresses[name][link]})" for name in pair))
            for pair in pairs[:PAIRS_SHOWN]
        ]
        if len(pairs) > PAIRS_SHOWN:
            shown.append(f"and {len(pairs) - PAIRS_SHOWN} more")
        return _WARNINGS[state].format(link=link, pairs=", ".join(shown), port=self._nodes[pairs[0][1]].port)
