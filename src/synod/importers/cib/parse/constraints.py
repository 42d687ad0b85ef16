# SPDX-License-Identifier: LGPL-2.1-or-later
"""Converts location, colocation and ticket constraints to the planner's types.

Source: Pacemaker's pcmk_sched_location.c, pcmk_sched_colocation.c and pcmk_sched_tickets.c.
"""

import re
from collections.abc import Iterator, Sequence

from synod.importers.cib.parse.document import Element
from synod.importers.cib.parse.names import Names, Set
from synod.importers.cib.parse.orders import read_order
from synod.importers.cib.parse.resources import ROLES, Configured
from synod.importers.cib.parse.rules import Scope, expand, holds, is_true
from synod.planner.core.facts import Discovery, Gate, Location, Loss, Order, Pair, Role, Ticket
from synod.planner.core.scores import read_score

_DISCOVERY = {"never": Discovery.NEVER, "exclusive": Discovery.EXCLUSIVE}
_LOSS = {"stop": Loss.STOP, "demote": Loss.DEMOTE, "freeze": Loss.FREEZE, "fence": Loss.FENCE}


class Constraints:
    """All constraints of a configuration."""

    def __init__(self, cib: Element, configuration: Element, names: Names) -> None:
        """Read the constraints in document order."""
        self.names = names
        self.locations: list[Location] = []
        self.pairs: list[Pair] = []
        self.orders: list[Order | Gate] = []
        self.tickets: list[Ticket] = []
        self.made: dict[int, Sequence[Pair | Order | Gate]] = {}
        """id() of a constraint element -> the colocations or orders that it produced."""
        self.located: dict[int, Sequence[Location]] = {}
        """id() of an rsc_location -> the locations that it produced."""
        self.granted = _read_tickets(cib)
        """Ticket -> whether it is granted, and whether it is on standby."""
        section = configuration.first("constraints")
        for element in section.children if section is not None else ():
            match element.tag:
                case "rsc_location" if element.id:
                    known = len(self.locations)
                    self._locate(element)
                    self.located[id(element)] = self.locations[known:]
                case "rsc_colocation" if element.id:
                    self.made[id(element)] = pairs = list(self._colocate(element))
                    self.pairs += pairs
                case "rsc_order" if element.id:
                    self.made[id(element)] = orders = list(read_order(element, names))
                    self.orders += orders
                case "rsc_ticket" if element.id:
                    self._need_ticket(element)

    # Locations

    def _locate(self, element: Element) -> None:
        for one in self.names.sets(element) or self.names.as_sets(element, ("rsc", "role", "role")):
            for name in one.members:
                self._like(element, name, one.attributes.get("role"), one.attributes.get("score"))
        if element.first("resource_set") is not None:
            return
        resource = self.names.resource(element.get("rsc"))
        if resource is not None:
            self._like(element, resource)
        elif element.get("rsc") is not None and not self.names.is_list(element.get("rsc")):
            self.names.resources(element.get("rsc"), element.line)
        pattern = element.get("rsc-pattern")
        if pattern is not None:
            self._match(element, pattern)

    def _match(self, element: Element, pattern: str) -> None:
        is_inverted = pattern.startswith("!")
        try:
            expression = re.compile(pattern.removeprefix("!"))
        except re.error:
            self.names.unknown.setdefault(pattern, element.line)
            return
        for top in self.names.inventory.tops:
            match = expression.search(top.facts.id)
            if is_inverted is (match is None):
                self._like(element, top.facts.id, match=match)

    def _like(
        self,
        element: Element,
        name: str,
        role: str | None = None,
        score: str | None = None,
        *,
        match: re.Match[str] | None = None,
    ) -> None:
        """Add the locations that a constraint defines for a single resource."""
        one = self.names.inventory.all[name]
        discovery = _DISCOVERY.get((element.get("resource-discovery") or "").casefold(), Discovery.ALWAYS)
        node, score = element.get("node"), score or element.get("score")
        if node is not None and score is not None:
            row = self.names.inventory.members.find(None, node)
            if row is not None and self._is_alive(element, one, row.name):
                wanted = _location_role(role or element.get("role"))
                scores = {row.name: read_score(score)}
                self.locations.append(
                    Location(resource=name, scores=scores, role=wanted, discovery=discovery)
                )
            return
        for rule in element.all("rule"):
            scores = {
                node.name: points
                for node in self.names.inventory.members.sorted()
                if (points := self._rule(rule, one, node.name, match)) is not None
                and self._is_alive(element, one, node.name)
            }
            wanted = _location_role(rule.get("role"))
            self.locations.append(Location(resource=name, scores=scores, role=wanted, discovery=discovery))

    def _is_alive(self, element: Element, one: Configured, node: str) -> bool:
        """Return whether a constraint's lifetime rules, if it has any, apply on a node."""
        rules = [rule for life in element.all("lifetime") for rule in life.all("rule")]
        return not rules or any(holds(rule, self._scope(one, node)) for rule in rules)

    def _scope(self, one: Configured, node: str, match: re.Match[str] | None = None) -> Scope:
        inventory = self.names.inventory
        return Scope(
            now=inventory.options.now,
            node=inventory.members.nodes[node].attributes,
            params=inventory.parameters(one, node),
            meta=one.meta,
            match=match,
        )

    def _rule(self, rule: Element, one: Configured, node: str, match: re.Match[str] | None) -> int | None:
        """Return the score that a rule gives a node, or None if the rule does not apply."""
        if not holds(rule, self._scope(one, node, match)):
            return None
        attribute = rule.get("score-attribute")
        if attribute is None:
            return read_score(rule.get("score"))
        value = self.names.inventory.members.nodes[node].attributes.get(expand(attribute, match))
        return read_score(value) if value else None

    # Colocations

    def _colocate(self, element: Element) -> Iterator[Pair]:
        score, influence = read_score(element.get("score")), element.get("influence")
        sides = ("rsc", "rsc-role", "role"), ("with-rsc", "with-rsc-role", "role")
        sets = self.names.sets(element) or self.names.as_sets(element, *sides)
        last: Set | None = None
        for one in sets:
            yield from self._inside(one, score, influence)
            if last is not None and score:
                yield from self._between(last, one, score, influence)
            last = one
        if sets or element.first("resource_set") is not None:
            return
        one_name, other = (self.names.resource(element.get(side)) for side in ("rsc", "with-rsc"))
        if one_name is None or other is None:
            for side in ("rsc", "with-rsc"):
                self.names.resources(element.get(side), element.line)
            return
        yield from self._pair(
            one_name,
            other,
            score,
            influence,
            element.get("rsc-role"),
            element.get("with-rsc-role"),
            element.get("node-attribute") or "",
        )

    def _pair(
        self,
        dependent: str,
        primary: str,
        score: int,
        influence: str | None,
        role: str | None,
        primary_role: str | None,
        attribute: str = "",
    ) -> Iterator[Pair]:
        roles = [_pair_role(text) for text in (role, primary_role)]
        if score and None not in roles:
            is_critical = self.names.inventory.all[dependent].facts.is_critical
            yield Pair(
                dependent=dependent,
                primary=primary,
                score=score,
                attribute=attribute.replace("#uname", ""),
                dependent_role=roles[0] or Role.UNKNOWN,
                primary_role=roles[1] or Role.UNKNOWN,
                has_influence=is_true(influence) if influence is not None else is_critical,
            )

    def _inside(self, one: Set, score: int, influence: str | None) -> Iterator[Pair]:
        """Yield the colocations within a sequential set.

        A positive score colocates each member with its neighbour. Any other score applies to every pair.
        """
        role = one.attributes.get("role")
        own = one.attributes.get("score")
        score = read_score(own) if own is not None else score
        if not one.is_sequential:
            return
        if score > 0:
            is_forward = (one.attributes.get("ordering") or "group").casefold() == "group"
            for first, then in zip(one.members, one.members[1:], strict=False):
                dependent, primary = (then, first) if is_forward else (first, then)
                yield from self._pair(dependent, primary, score, influence, role, role)
            return
        for place, dependent in enumerate(one.members):
            for primary in one.members[:place]:
                yield from self._pair(dependent, primary, score, influence, role, role)

    def _between(self, first: Set, then: Set, score: int, influence: str | None) -> Iterator[Pair]:
        """Colocate the first member of ``first`` with the last member of ``then``.

        A set that is not sequential takes part with all its members.
        """
        dependents = first.members[:1] if first.is_sequential else first.members
        primaries = then.members[-1:] if then.is_sequential else then.members
        for dependent in dependents:
            for primary in primaries:
                yield from self._pair(
                    dependent,
                    primary,
                    score,
                    influence,
                    first.attributes.get("role"),
                    then.attributes.get("role"),
                )

    # Tickets

    def users(self, element: Element) -> list[tuple[str, str | None]]:
        """List the resources that need a ticket, each with the constraint's role attribute."""
        sets = self.names.sets(element) or self.names.as_sets(element, ("rsc", "rsc-role", "role"))
        name = self.names.resource(element.get("rsc"))
        pairs = [(member, one.attributes.get("role")) for one in sets for member in one.members]
        return [*pairs, (name, element.get("rsc-role"))] if name is not None else pairs

    def _need_ticket(self, element: Element) -> None:
        is_granted, is_standby = self.granted.get(element.get("ticket") or "", (False, False))
        if is_granted and not is_standby:
            return
        fences = self.names.inventory.options.tunables.fences
        for resource, text in self.users(element):
            role = _pair_role(text)
            if role is None:
                continue
            default = Loss.DEMOTE if role is Role.PROMOTED else Loss.STOP
            loss = _LOSS.get((element.get("loss-policy") or "").casefold(), default)
            loss = Loss.STOP if loss is Loss.FENCE and not fences else loss
            self.tickets.append(Ticket(resource=resource, is_granted=is_granted, role=role, loss=loss))


def _location_role(text: str | None) -> Role:
    role = ROLES.get((text or "").casefold(), Role.UNKNOWN)
    return Role.UNKNOWN if role in (Role.STARTED, Role.UNPROMOTED) else role


def _pair_role(text: str | None) -> Role | None:
    """Parse the role attribute of a constraint; return None if it is invalid."""
    role = ROLES.get((text or "started").casefold())
    return Role.UNKNOWN if role is Role.STARTED else role


def _read_tickets(cib: Element) -> dict[str, tuple[bool, bool]]:
    """Return for each ticket whether it is granted and whether it is on standby."""
    status = cib.first("status")
    section = status.first("tickets") if status is not None else None
    return {
        state.id: (is_true(state.get("granted")), is_true(state.get("standby")))
        for state in (section.all("ticket_state") if section is not None else ())
    }
