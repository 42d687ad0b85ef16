# SPDX-License-Identifier: LGPL-2.1-or-later
"""Applies the commands of OCF resources, and derives each instance's view (synod-ocf-promoted@.service(8)).

Invariants:

1. All instances get the notifications of the other nodes in the order of the log.
2. No promotion is announced for a node without a score, or while all permitted instances are promoted. The
   grant of the role's unit already ensures that, except for an instance that was adopted as promoted, or
   promoted by hand, and for a score that has changed since the grant.
"""

from collections.abc import Mapping
from dataclasses import replace

from synod.base.ids import NodeName, UnitName, is_node_name
from synod.base.ocf import Members, Notification, Operation, Report, Role, View
from synod.model.attributes import (
    ATTRIBUTES_MAX,
    READY_PREFIX,
    SCORE_PREFIX,
    UNCONFIRMED,
    Condition,
    Operator,
    assignment_problem,
)
from synod.model.commands import Change, NodeState
from synod.model.copies import Copies
from synod.model.obstacles import ANNOTATION, INSTALLED, NODE
from synod.model.ocf import (
    INSTANCES_MAX,
    Instance,
    MarkCopies,
    OcfCommand,
    ReportCopy,
    ReportInstance,
    Resource,
    SetOcfAttribute,
    members_of,
)
from synod.model.rows import NodeRow, Row, allowed_nodes, may_run


def score_attribute(resource: str) -> str:
    """Return the name of the attribute that has a node's promotion score. It is the same in Pacemaker."""
    return SCORE_PREFIX + resource


def attribute_change(node: NodeName, name: str) -> Change:
    """Return the result of an entry that sets one attribute of a node."""
    return Change(nodes=(node,), attributes=(name,))


class ResourceRules:
    """Reads and changes one resource in a ClusterState."""

    def __init__(
        self,
        name: str,
        table: dict[str, Resource],
        rows: Mapping[UnitName, Row],
        nodes: Mapping[NodeName, NodeRow],
    ) -> None:
        self._name = name
        self._table = table
        self._nodes = nodes
        unit = UnitName(f"synod-ocf@{name}.service")
        self._row = rows.get(unit) or Row(unit=unit)
        self._role_row = rows.get(UnitName(f"synod-ocf-promoted@{name}.service"))

    @property
    def resource(self) -> Resource:
        """The resource, which is empty before its first command."""
        return self._table.get(self._name) or Resource(name=self._name)

    @property
    def copies(self) -> Copies:
        """The copies of the resource's replicated device, if it has one."""
        return Copies(self.resource, self._nodes)

    def apply(self, command: OcfCommand) -> Change:
        """Apply a command. The change lists the nodes whose attributes have changed."""
        sender = self._nodes.get(command.node)
        if sender is None or sender.boot != command.boot or not _takes_part(sender):
            return Change(refusal=f"this incarnation of '{command.node}' is not online")
        if isinstance(command, SetOcfAttribute):
            refusal = self._denial(command, sender) or self._set_attribute(command)
            is_of_node = bool(command.target) and not refusal
            return (
                attribute_change(NodeName(command.target), command.name)
                if is_of_node
                else Change(refusal=refusal)
            )
        if isinstance(command, ReportCopy | MarkCopies):
            return self._change_copies(command)
        if refusal := self._report_problem(command, sender):
            return Change(refusal=refusal)
        self._record(command, sender)
        return self.mark_candidates()

    def members(self, node: str) -> Members:
        """Return the instances that the instance on ``node`` can expect to answer."""
        members = members_of(self._present(node))
        if node == self.resource.last_primary and node in members.unpromoted:
            # Also after a restart. pgsqlms would compare received WAL, of which a primary has none.
            return replace(members, demoted=(node,))
        return replace(
            members, demoted=tuple(one for one in members.unpromoted if self._was_just_demoted(one))
        )

    def _was_just_demoted(self, node: str) -> bool:
        """Whether the node's demotion was the last change of any role, and no stop has followed it."""
        for one in reversed(self.resource.notifications):
            if one.node == node and one.operation is Operation.STOP:
                return False
            if one.is_post and one.operation in (Operation.PROMOTE, Operation.DEMOTE):
                return one.node == node and one.operation is Operation.DEMOTE
        return False

    def view(self, node: str) -> View:
        """Return the view of the instance on a node. The caller sets ``is_current``."""
        members = self.members(node)
        view = View(
            members=replace(members, starting=tuple(sorted({*members.starting, *self._unreported(node)}))),
            clone_max=self.clone_max(),
            promoted_elsewhere=self._promoted_elsewhere(node),
        )
        own = self.resource.instance(node)
        if own is None or not self._nodes[own.node].is_same_boot(own.boot):
            return view
        others = [one for one in self._present(node) if one is not own and one.report.role.is_active]
        awaited = tuple(one.node for one in others if 0 < self._next_for(one)[0] <= own.sent)
        number, notification = self._next_for(own)
        return replace(
            view,
            serial=own.report.serial,
            refusal=own.refusal,
            awaited=awaited,
            number=number,
            notification=notification,
        )

    def _unreported(self, node: str) -> list[NodeName]:
        """List the other nodes where the unit is starting, but its runner has not reported yet.

        Their scores count for the first promotion too. With Serialize=, they would wait for this instance.
        """
        spec = self._row.spec
        if spec is None or spec.serialize:
            return []
        running = {one.node for one in self._present(node) if one.report.role is not Role.STOPPED}
        starting = (name for name, state in self._row.observed.items() if state == "activating")
        others = (name for name in starting if name != node and name not in running)
        return [
            name
            for name in others
            if may_run(self._row, self._nodes[name], NODE | ANNOTATION)
            and (self._row.is_per_node or self._row.grant_on(name) is not None)
        ]

    def _present(self, node: str) -> list[Instance]:
        # The unit's state covers a runner that has ended while its node had no agent.
        return [
            one
            for one in self.resource.instances
            if one.node == node
            or (_takes_part(self._nodes[one.node]) and not self._row.has_ended_on(one.node))
        ]

    def clone_max(self) -> int:
        """Return Instances=, or for ``all`` the number of nodes that may run the resource; at least 1."""
        spec = self._row.spec
        if spec is None:
            return 1
        return spec.instances or max(1, len(allowed_nodes(self._row, self._nodes, ANNOTATION)))

    def _next_for(self, instance: Instance) -> tuple[int, Notification | None]:
        """A pre notification is void once its operation has ended. Post notifications wait for a start."""
        resource = self.resource
        first = resource.count - len(resource.notifications) + 1
        for offset, one in enumerate(resource.notifications):
            number = first + offset
            if number <= instance.handled or one.node == instance.node:
                continue
            sender = resource.instance(one.node)
            is_open = sender is not None and sender.sent == number and sender.report.role is not Role.STOPPED
            if one.is_post or (is_open and instance.node in one.members.promoted + one.members.unpromoted):
                return number, one
        return 0, None

    # Reports

    def _report_problem(self, command: ReportInstance, sender: NodeRow) -> str:
        resource, notification = self.resource, command.report.notification
        if notification is not None and not _is_valid(notification, command.node):
            return "the notification names an invalid node"
        known = resource.instance(command.node)
        if known is not None and sender.is_same_boot(known.boot):
            if command.report.serial < known.report.serial:
                return "a later report has been committed"
            if known.report.role is not Role.STOPPED:
                return ""
        if not may_run(self._row, sender, INSTALLED):
            return f"'{command.node}' may not run '{self._row.unit:.80}'"
        if sum(one.report.role is not Role.STOPPED for one in resource.instances) >= INSTANCES_MAX:
            return f"a resource with roles or notifications has at most {INSTANCES_MAX} instances"
        return ""

    def _record(self, command: ReportInstance, sender: NodeRow) -> None:
        resource, report = self.resource, command.report
        known = resource.instance(command.node)
        if known is None or not sender.is_same_boot(known.boot):
            known = Instance(node=command.node, boot="", report=Report(), handled=resource.count)
        instance = replace(known, boot=command.boot, report=report, was_primary=False)
        if report.role is Role.STARTING:
            if known.report.role is not Role.STARTING:  # a new run needs no earlier notification
                instance = replace(instance, handled=resource.count)
        elif report.handled != known.report.handled:
            instance = replace(instance, handled=max(known.handled, min(report.handled, resource.count)))
        notification = report.notification
        if notification is not None and notification != known.report.notification:
            instance = replace(instance, refusal=self._promotion_problem(notification, sender))
            # After a fencing the others have been told, and may already follow a new primary.
            is_late = notification.operation is Operation.DEMOTE and known.report.role is Role.STOPPED
            if not instance.refusal and not is_late:
                resource = resource.with_notification(notification)
                instance = replace(instance, sent=resource.count)
        self._table[self._name] = resource.with_instance(instance)

    def _promotion_problem(self, notification: Notification, sender: NodeRow) -> str:
        if notification.is_post or notification.operation is not Operation.PROMOTE:
            return ""
        score = sender.attribute(score_attribute(self._name))
        if not Condition(attribute="score", operator=Operator.AT_LEAST, value="0").holds(score):
            return f"its promotion score is {score or 'not set'}"
        if not self.copies.may_promote(sender.name):
            return "its copy may lack acknowledged writes"
        others = self._promoted_elsewhere(sender.name)
        return f"the resource is promoted on {', '.join(others)}" if others else ""

    def _promoted_elsewhere(self, node: str) -> tuple[str, ...]:
        spec = self._role_row.spec if self._role_row is not None else None
        promoted_max = 1 if spec is None else spec.instances or INSTANCES_MAX
        others = tuple(
            one.node for one in self.resource.instances if one.node != node and self._may_be_promoted(one)
        )
        return others if len(others) >= promoted_max else ()

    def _may_be_promoted(self, instance: Instance) -> bool:
        if instance.report.is_left_promoted:  # until an administrator resets the failed unit
            return self._row.observed.get(instance.node) != "inactive"
        return instance.report.role is Role.PROMOTED and not self._row.has_ended_on(instance.node)

    def mark_candidates(self, *marked: NodeName) -> Change:
        """Set ready-NAME, which the role's unit tests. Instances that start together get it in one entry.

        Otherwise the first instance to finish its start would be promoted, whatever its score. A copy
        that may lack writes is not ready, so the role needs no condition that a user could forget.

        ``marked`` are the nodes whose copy-NAME the same entry has set. The result includes them.
        """
        name, instances, changed = READY_PREFIX + self._name, self.resource.instances, []
        is_ready = any(one.report.is_ready and one.report.role.is_active for one in instances)
        for one in instances:
            node = self._nodes[one.node]
            is_healthy = is_ready and one.report.role.is_active and not one.report.has_failed
            value = "yes" if is_healthy and self.copies.may_promote(one.node) else ""
            if is_healthy and self.copies.is_unconfirmed(one.node):
                value = UNCONFIRMED
            if value != (node.attribute(name) or "") and not node.set_attribute(name, value, node.boot):
                changed.append(one.node)
        nodes = tuple(dict.fromkeys((*marked, *changed)))
        return Change(nodes=nodes, attributes=(name, self.copies.attribute) if nodes else ())

    # Copies

    def _change_copies(self, command: ReportCopy | MarkCopies) -> Change:
        if self.resource.instance(command.node) is None:
            return Change(refusal=f"'{command.node}' runs no instance of the clone '{self._name:.80}'")
        copies = self.copies
        if problem := assignment_problem(copies.attribute, ""):
            return Change(refusal=problem)
        if isinstance(command, ReportCopy):
            if isinstance(resource := copies.with_report(command), str):
                return Change(refusal=resource)
            self._table[self._name] = resource
            return self.mark_candidates()
        if isinstance(marks := copies.marks_after(command), str):
            return Change(refusal=marks)
        for node, mark in marks.items():
            self._nodes[node].set_attribute(copies.attribute, mark.value)
        self._table[self._name] = replace(self.resource, mark_serial=self.resource.mark_serial + 1)
        return self.mark_candidates(*marks)

    # Attributes

    def _denial(self, command: SetOcfAttribute, sender: NodeRow) -> str:
        """``synodctl set-attribute`` has the first rule too (synod-security(7))."""
        if command.target == sender.name or sender.role.may_administer:
            return ""
        instance, name = self.resource.instance(sender.name), command.name
        if instance is None or instance.report.role is Role.STOPPED:
            return f"'{sender.name}' runs no instance of the clone '{self._name:.80}'"
        # Any member can invent a resource, because all nodes have the template. No other node will run it.
        if not command.target or (name == score_attribute(self._name) and len(self.resource.instances) > 1):
            return ""
        if name.startswith((f"{self._name}-", f"{self._name}_")) and self.resource.instance(command.target):
            return ""
        return f"'{name:.80}' of '{command.target:.80}' is not an attribute of the resource '{self._name}'"

    def _set_attribute(self, command: SetOcfAttribute) -> str:
        if command.target:
            node = self._nodes.get(NodeName(command.target))
            if node is None or (command.is_runtime and not node.boot):
                return f"'{command.target:.80}' is not a node of this cluster"
            return node.set_attribute(command.name, command.value, node.boot if command.is_runtime else "")
        values = dict(self.resource.values) | {command.name: command.value}
        if problem := assignment_problem(command.name, command.value):
            return problem
        if len(values) > ATTRIBUTES_MAX:
            return f"the resource already has the maximum of {ATTRIBUTES_MAX} values"
        kept = tuple(sorted(pair for pair in values.items() if pair[1]))
        self._table[self._name] = replace(self.resource, values=kept)
        return ""


def _takes_part(node: NodeRow) -> bool:
    return node.state in (NodeState.ONLINE, NodeState.LEAVING)


def _is_valid(notification: Notification, sender: NodeName) -> bool:
    """The names become variables of shell scripts on other nodes."""
    members = notification.members
    names = members.promoted + members.unpromoted + members.starting + members.stopping + members.demoted
    return notification.node == sender and len(names) <= 3 * INSTANCES_MAX and all(map(is_node_name, names))
