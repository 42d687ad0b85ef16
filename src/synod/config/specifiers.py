# SPDX-License-Identifier: LGPL-2.1-or-later
"""The facts about a node that its annotations depend on, and the expansion of specifiers with them."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from synod.base.ids import UnitName
from synod.early.specifiers import expand_specifiers


@dataclass(frozen=True, slots=True, kw_only=True)
class Host:
    """A node's input to the annotations that it reads: ``%H``, ``%m`` and the defaults of synod.conf(5).

    The host name and the machine id are empty if they are unknown.
    """

    host_name: str = ""
    machine_id: str = ""
    defaults: Mapping[str, Any] = field(default_factory=dict)
    """Field of UnitSpec -> default value. Default Where= conditions are added to the annotation's own."""
    resolve: Callable[[str], str] = str
    """Returns the unit's own name for an alias, and any other name unchanged."""


def expand(text: str, unit: UnitName, host: Host) -> str:
    """Replace every specifier; raise ValueError with the reason for an unknown one or a lone ``%``."""
    return expand_specifiers(text, unit, host.host_name, host.machine_id)
