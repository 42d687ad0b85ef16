# SPDX-License-Identifier: LGPL-2.1-or-later
"""org.synod1.Manager."""

from synod import __version__
from synod.bus.service import Interface
from synod.client.connection import ROOT


class Manager(Interface):
    """The cluster as this node sees it."""

    NAME = "org.synod1.Manager"
    PROPERTIES = {"Version": "s"}

    async def start(self) -> None:
        """Publish the properties."""
        self.publish(ROOT, {"Version": __version__})
