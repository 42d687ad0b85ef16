# SPDX-License-Identifier: LGPL-2.1-or-later
"""Rejects socket, path and bus activation of a unit that runs on another node, or nowhere.

A user sees the message of systemctl, but a socket or path unit sees nothing: PID 1 skips the service, the
trigger is still pending, and it fires again, hundreds of times a second. The agent therefore stops the
triggering unit and logs a hint. Timers are not stopped, because they may start the unit on any node. A
caller on the message bus would wait for the name until its own timeout, so it gets an error immediately.
"""

import logging
from typing import Final

from synod.base.errors import SynodError
from synod.base.ids import UnitName
from synod.base.messages import MessageId
from synod.engine.protocol.effects import RefuseActivation
from synod.host.journal import Journal, Priority
from synod.host.systemd.activation import Activation
from synod.host.systemd.manager import Manager
from synod.loop.tasks import spawn

_logger: Final = logging.getLogger(__name__)


class ActivationFilter:
    """Executes RefuseActivation effects."""

    def __init__(self, activation: Activation, manager: Manager, journal: Journal) -> None:
        self._activation = activation
        self._manager = manager
        self._journal = journal

    def reject(self, effect: RefuseActivation) -> None:
        """Reject the activation in a background task."""
        spawn(self._refuse(effect))

    async def _refuse(self, effect: RefuseActivation) -> None:
        unit = effect.unit
        try:
            await self._activation.refuse_callers(unit, effect.text)
            for trigger in await self._activation.askers(unit):
                self._journal.send(
                    f"Stopping '{trigger}', which would trigger '{unit}' endlessly: {effect.text}; "
                    + _advice(trigger, effect),
                    priority=Priority.WARNING,
                    message_id=MessageId.TRIGGER_STOPPED,
                    unit=trigger,
                    SYNOD_REASON=effect.text,
                )
                await self._manager.stop_unit(trigger)
        except SynodError as error:
            _logger.warning("Cannot reject the activation request for '%s': %s", unit, error)


def _advice(trigger: UnitName, effect: RefuseActivation) -> str:
    if effect.is_elsewhere:
        both = f"annotate '{trigger}' too, and give '{effect.unit}' ColocateWith={trigger}"
        return f"to run both on the same node, {both}"
    return f"when '{effect.unit}' can start again, run: systemctl start {trigger}"
