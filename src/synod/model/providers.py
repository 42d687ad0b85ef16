# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts the providers of a unit that the cluster starts by itself, as a boot of a single node would.

Such a start follows the end of a grant, the grant of a ticket, or the return of another provider. No request
precedes it, so the desired states of the providers may be older than the unit's annotation.

Invariant 1: a provider that nobody has requested is started, and so is one that was stopped as unneeded or
    by a cancellation. No provider is started that an administrator has stopped or that is left alone, and
    none at all for a unit that such a stop keeps down.
Invariant 2: a required batch unit that has completed runs again once for each loss of the unit. For a move,
    and in Wants=, only a colocated batch unit does. Others would take the capacity that the unit is moving
    to, and free it again, endlessly. A batch unit in BindsTo= never runs again: it cannot satisfy that.
Invariant 3: a required batch unit that has failed runs again only by StartProviders, which follows a pause.
Invariant 4: apart from invariant 2, no such start stops a unit by Conflicts=. Without that
    exception, a failover would wait for an administrator.

Below feature level 2, only invariant 2 applies, and only to Requires=.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.model.adoption import UNHEARD
from synod.model.commands import Desired, NodeState, StopReason
from synod.model.failures import is_batch
from synod.model.rows import NodeRow, Row
from synod.model.spec import UnitSpec
from synod.model.spec_index import Edges, SpecIndex
from synod.model.transaction import PROVIDERS_LEVEL, Transaction, stopping_cause
from synod.model.unit_recovery import counted, eligible_nodes, of_jobs
from synod.model.unit_state import DOWN_STATES, UP_STATES

_ABSENT: Final = (None, UNHEARD, *DOWN_STATES)


class Occasion(Enum):
    """Why a unit needs its providers."""

    LOSS = auto()
    """It has lost its grant other than by a move, or may run again after a ticket, a pause or a failure."""
    MOVE = auto()
    WAIT = auto()
    """It has been waiting for them."""


@dataclass(frozen=True, slots=True)
class Providers:
    """The rule for these parts of the replicated state. It is valid until the next entry."""

    rows: Mapping[UnitName, Row]
    nodes: Mapping[NodeName, NodeRow]
    specs: SpecIndex
    edges: Edges
    level: int

    def start(self, row: Row, occasion: Occasion, transaction: Transaction) -> list[UnitName]:
        """Start what a unit lacks, and what those providers lack in turn. Return the started units."""
        found = dict[UnitName, None]()
        may_request = occasion is Occasion.WAIT or not row.is_per_node  # no node takes over an instance
        stack = [(row, provider, occasion) for provider in reversed(self._pulled_in(row))]
        while stack:  # not recursive, because a chain of providers may be longer than Python's stack
            user, provider, occasion = stack.pop()
            if provider.unit in found:
                continue
            if self._is_repeated(user, provider, occasion):
                provider.fail_counts = provider.fail_counts if self.level < PROVIDERS_LEVEL else {}
                transaction.repeat(provider)
            elif occasion is Occasion.WAIT and self.has_failed(user, provider):
                self._count_failure(user, provider)
                transaction.repeat(provider)
            elif may_request and self.is_unrequested(user, provider):
                transaction.set_started([provider.unit])
            else:
                continue
            found[provider.unit] = None
            stack += [(provider, other, Occasion.LOSS) for other in reversed(self._pulled_in(provider))]
        return list(found)

    def lacking(self, row: Row) -> list[Row]:
        """List the direct providers that start() would start for Occasion.WAIT."""
        providers = self._pulled_in(row)
        return [one for one in providers if self.is_unrequested(row, one) or self.has_failed(row, one)]

    def is_waiting(self, row: Row) -> bool:
        """Whether the log shows that the cluster has an instance of a unit to start."""
        if row.spec is None or not row.is_due or row.is_left_alone or row.is_done or row.found:
            return False
        if row.is_per_node:
            return any(self.nodes[name].state is NodeState.ONLINE for name in self._absent_from(row))
        if row.spec.starts_first and any(
            self.nodes[name].is_drained or row.pin not in (None, name) for name in row.staying_on
        ):
            return True
        # The report that a pre-existing instance is up may follow its grant.
        down = (name for name in row.staying_on if row.kept is None or name in row.observed)
        return not row.grants or any(row.observed.get(name) in _ABSENT for name in down)

    def _pulled_in(self, row: Row) -> list[Row]:
        names = row.spec.pulled_in if row.spec is not None else ()
        return [self.rows[name] for name in names if name in self.rows]

    # Completed batch units

    def _is_repeated(self, user: Row, provider: Row, occasion: Occasion) -> bool:
        spec, is_new = user.spec, self.level >= PROVIDERS_LEVEL
        if spec is None or not provider.is_done or not user.is_wanted or user.grants:
            return False
        if occasion is Occasion.WAIT or (is_new and (user.lacks or provider.unit in spec.binds_to)):
            return False
        is_required, is_colocated = provider.unit in spec.requires, provider.unit in spec.colocate_with
        # A per-node batch unit has already run on the new node.
        follows = is_colocated and not provider.oneshot_results and (is_required or is_new)
        return follows or (is_required and occasion is Occasion.LOSS)

    # Providers that nobody has requested

    def is_unrequested(self, user: Row, provider: Row) -> bool:
        """Whether a provider has to be requested for ``user``, and the cluster may do that."""
        if provider.desired is Desired.STARTED or provider.found or provider.stopped_on:
            return False
        if provider.is_masked or (provider.desired is Desired.STOPPED and not provider.may_be_pulled_in):
            return False
        if provider.is_per_node and provider.desired is None:
            is_ignored = not provider.is_recovered and bool(provider.failed_instances)
            if is_ignored or self._has_instances(user, provider):
                return False
        return self._may_start(user, provider)

    def _has_instances(self, user: Row, provider: Row) -> bool:
        """Whether a per-node provider runs, or is starting, on the nodes where ``user`` needs it."""
        nodes = [name for name, state in provider.observed.items() if state not in _ABSENT]
        share = user.spec.share_of(provider.unit) if user.spec is not None else None
        for term in share.where if share else ():
            nodes = [name for name in nodes if term.holds(self.nodes[name].attribute(term.attribute))]
        is_near = not _follows(user, provider) or any(name in nodes for name in self._next_nodes(user))
        return is_near and len(nodes) >= (share.count if share else 1)

    # Failed batch units

    def has_failed(self, user: Row, provider: Row) -> bool:
        """Whether ``user`` must wait until a failed batch unit has run again, and the cluster may do that.

        A batch unit does not get that for its own providers: its next trigger starts them.
        """
        spec, failure = user.spec, provider.failure
        if spec is None or provider.desired is not Desired.STARTED or not provider.is_recovered:
            return False
        if provider.is_per_node:
            # An instance that must stay active has a fail count, and its node retries it.
            # An unclean stop also leaves the state "failed", but no run has failed then.
            failed = provider.observed.groups.get("failed", ())
            is_over = any(node not in provider.stopped_on for node in failed) and not provider.fail_counts
            is_over = is_over and not provider.is_seen_alive and not self._has_result(user, provider)
        else:
            is_over = failure is not None and not failure.is_done and not provider.grants
            is_over = (
                is_over and failure is not None and (failure.is_batch or failure.ending is StopReason.FAILED)
            )
        is_needed = is_over and (provider.unit in spec.colocate_with or self._is_needed(spec, provider.unit))
        return is_needed and not is_batch(self.rows, user) and self._may_start(user, provider)

    def _is_needed(self, spec: UnitSpec, unit: UnitName) -> bool:
        choice = [self.rows[name] for name in spec.requires_any if name in self.rows]
        return unit in spec.needed or (unit in spec.requires_any and not any(one.is_due for one in choice))

    def _has_result(self, user: Row, batch: Row) -> bool:
        return any(map(batch.is_done_on, self._next_nodes(user))) if _follows(user, batch) else batch.is_done

    def untried_nodes(self, user: Row, batch: Row) -> list[NodeName]:
        """List the nodes on which a failed exclusive batch unit has yet to be tried for ``user``."""
        if batch.failure is None:
            return []
        nodes = [name for name in self._free_nodes(batch) if name != batch.failure.node]
        return [name for name in nodes if not _follows(user, batch) or name in self._free_nodes(user)]

    def _count_failure(self, user: Row, batch: Row) -> None:
        """Exclude the node on which a batch unit has failed, or begin again with all nodes."""
        if batch.failure is not None and self.untried_nodes(user, batch):
            node = batch.failure.node
            before = None if node in of_jobs(batch) else batch.fail_counts.get(node)  # it has this failure
            batch.fail_counts[node] = counted(before, batch.failure.reason, rules_out_node=True)
        else:
            batch.fail_counts = {}

    # What both have in common

    def _may_start(self, user: Row, provider: Row) -> bool:
        if self.level < PROVIDERS_LEVEL or provider.spec is None or provider.is_left_alone:
            return False
        others = (
            self.rows[name] for name in self.edges.conflicts.get(provider.unit, ()) if name in self.rows
        )
        if any(one.is_wanted or one.is_seen_alive for one in others):
            return False
        is_meant = user.is_wanted or (user.is_per_node and user.desired is None)
        return is_meant and stopping_cause(self.rows, provider.unit) is None and not self._is_kept_down(user)

    def _is_kept_down(self, user: Row) -> bool:
        """Whether an administrator's stop or a missing ticket keeps a unit, or one that it needs, down."""
        seen = {user.unit}
        for row in (queue := [user]):
            if row.lacks or stopping_cause(self.rows, row.unit) or (row is not user and _is_stopped(row)):
                return True
            for name in row.spec.needed if row.spec is not None else ():
                if name in self.rows and name not in seen:
                    seen.add(name)
                    queue.append(self.rows[name])
        return False

    def _next_nodes(self, row: Row) -> list[NodeName]:
        """List the nodes on which the next start of a unit may take place."""
        if row.is_per_node:
            return list(self._absent_from(row))
        return [name for name in row.staying_on if row.observed.get(name) in _ABSENT] or self._free_nodes(
            row
        )

    def _free_nodes(self, row: Row) -> list[NodeName]:
        names = (name for name in self._absent_from(row) if self.nodes[name].may_be_granted)
        return [name for name in names if not row.is_given_up_on(name) and row.pin in (None, name)]

    def _absent_from(self, row: Row) -> Iterator[NodeName]:
        names = eligible_nodes(row, self.nodes, self.specs)
        return (name for name in names if row.observed.get(name) in _ABSENT)


def _is_stopped(row: Row) -> bool:
    """Whether an administrator has stopped a unit, and no instance is up that the stop has not reached."""
    up = (node for node, state in row.observed.items() if state in UP_STATES and row.is_per_node)
    is_named = bool(row.stopped_on) or (row.desired is Desired.STOPPED and not row.may_be_pulled_in)
    return is_named and all(node in row.stopping or node in row.stopped_on for node in up)


def _follows(user: Row, provider: Row) -> bool:
    return user.spec is not None and provider.unit in user.spec.colocate_with
