# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reports this node to the log: its registration, its annotations, its fence devices and its units' states.

registration.py, annotations.py and observations.py have a kind of report each.
"""

from collections.abc import Hashable
from dataclasses import replace
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.protocol.events import DevicesLoaded
from synod.engine.units.annotations import Annotations
from synod.engine.units.late import LateInstances
from synod.engine.units.observations import Amend, Observations
from synod.engine.units.per_node import NodePermit
from synod.engine.units.registration import Registration
from synod.model.commands import ReportDevices
from synod.model.rows import VIRTUAL_LEVEL


class Devices:
    """Reports the nodes for which this node has a fence device. Those of a satellite are not used."""

    def __init__(self, view: NodeView, proposals: Proposals, key: Hashable) -> None:
        """The report waits for any other proposal with ``key``."""
        self._view = view
        self._proposals = proposals
        self._key = key
        self._devices: ReportDevices | None = None
        """None until the devices have been queried."""

    def load(self, loaded: DevicesLoaded) -> None:
        """Record the devices that the host has found."""
        self._devices = ReportDevices(
            node=self._view.me,
            targets=loaded.targets,
            auxiliary=loaded.auxiliary,
            timeout_usec=loaded.timeout_usec,
            delays=loaded.delays,
            disks=loaded.disks,
        )

    def reconcile(self) -> None:
        """Propose the devices if the log has others."""
        view, devices = self._view, self._devices
        if devices is not None and view.state.level < VIRTUAL_LEVEL:
            devices = replace(devices, disks=())
        if devices is not None and not view.is_satellite and view.state.nodes[view.me].devices != devices:
            self._proposals.ensure(self._key, devices)


class Reporter:
    """Owns the four reports, and keeps their order."""

    def __init__(
        self,
        view: NodeView,
        proposals: Proposals,
        per_node: NodePermit,
        late: LateInstances,
        lease: Usec,
        amend: Amend,
    ) -> None:
        self._late = late
        self.observations: Final = Observations(view, proposals, per_node, amend)
        self.registration: Final = Registration(view, proposals, self.observations, lease)
        self.annotations: Final = Annotations(view, proposals, self.observations, late)
        self.devices: Final = Devices(view, proposals, self.annotations)

    def reconcile(self) -> None:
        """Propose the registration, annotations and fence devices if the log does not have them."""
        if self.registration.reconcile():
            self.annotations.reconcile()
            self.devices.reconcile()
            self.observations.report_claims()

    def recheck(self, unit: UnitName) -> None:
        """Check at the next reports whether the log has a queued unit's instance and its state."""
        if self._late.is_unreported(unit):
            self.annotations.compare_again()
        self.observations.recheck(unit)
