# SPDX-License-Identifier: LGPL-2.1-or-later
"""A log that applies commands to the replicated state, and the unit specs that these tests share."""

from synod.base.ids import NodeName, UnitName
from synod.model.commands import (
    Command,
    Desired,
    InitCluster,
    Join,
    NewGrant,
    Plan,
    ReportSpecs,
    RequestedRole,
    SetDesired,
    SpecReport,
)
from synod.model.spec import UnitSpec
from synod.model.state import Change, ClusterState

A, B, C = NodeName("a"), NodeName("b"), NodeName("c")
DB, WEB, APP = UnitName("db.service"), UnitName("web.service"), UnitName("app.service")
SECRET = b"secret"
DB_SPEC = UnitSpec(unit=DB)
WEB_SPEC = UnitSpec(unit=WEB, requires=(DB,), after=(DB,))


class Log:
    """Applies commands one after the other."""

    def __init__(self) -> None:
        self.state = ClusterState()
        self.index = 0

    def add(self, command: Command) -> Change:
        self.index += 1
        return self.state.apply(command, self.index)

    def report(self, node: NodeName, *specs: UnitSpec, is_complete: bool = False) -> Change:
        reports = tuple(SpecReport(unit=spec.unit, spec=spec) for spec in specs)
        return self.add(ReportSpecs(node=node, reports=reports, is_complete=is_complete))

    def start(self, unit: UnitName, **keys: object) -> Change:
        return self.add(SetDesired(unit=unit, desired=Desired.STARTED, node=A, **keys))  # type: ignore[arg-type]

    def stop(self, unit: UnitName, **keys: object) -> Change:
        return self.add(SetDesired(unit=unit, desired=Desired.STOPPED, node=A, **keys))  # type: ignore[arg-type]

    def grant(self, unit: UnitName, node: NodeName, instance: int = 0) -> Change:
        order = NewGrant(unit=unit, instance=instance, node=node)
        return self.add(Plan(revision=self.state.revision, grants=(order,), revokes=()))


def found(cluster: str = "demo") -> InitCluster:
    return InitCluster(
        cluster=cluster, cluster_id="id", node=A, address="10.0.0.1", port=7000, fingerprint="fa"
    )


def join(node: NodeName, token: str = "t", secret: bytes = SECRET) -> Join:
    return Join(
        token=token,
        secret_hash=secret,
        node=node,
        address="10.0.0.2",
        port=7000,
        fingerprint="fb",
        role=RequestedRole.AUTOMATIC,
    )
