# SPDX-License-Identifier: LGPL-2.1-or-later
"""The OCF resource agents that need more of Pacemaker than the stand-ins of synod-ocf@.service(8) provide.

Metadata does not show such a need. ``synodctl verify``, ``import cib`` and the runner all use this list.
Source: the agents in Debian's resource-agents 4.18, pacemaker-resource-agents 3.0, drbd-utils and
resource-agents-paf.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Final


class Harm(Enum):
    """What happens if the resource agent runs all the same."""

    LOSES_DATA = auto()
    FAILS = auto()
    LACKS_A_FEATURE = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class Limitation:
    """``agents`` is a pattern for PROVIDER:TYPE. ``effect`` ends a sentence that begins with the agent."""

    agents: str
    harm: Harm
    effect: str
    hint: str = "replace or remove its unit"
    switches: Mapping[str, bool] = field(default_factory=dict)
    """Boolean parameters with their defaults. If there are any, the limitation needs one that is true."""


_UTILIZATION: Final = "cannot record its utilization without Pacemaker, and logs a warning at each monitor"
_TRUE: Final = ("yes", "true", "1", "on", "ja")
"""As in ocf_is_true() of the agents' shell library."""

LIMITATIONS: Final = (
    Limitation(
        agents=r".*:rabbitmq-cluster",
        harm=Harm.LOSES_DATA,
        effect="finds no peer without Pacemaker, so each node would wipe its data and start alone",
        hint="annotate rabbitmq-server.service instead, and let RabbitMQ form its cluster",
    ),
    Limitation(
        agents=r"pacemaker:(?!(Dummy|Stateful|attribute|ifspeed|ping)$).*|.*:(ClusterMon|Evms.*|SysInfo"
        r"|NodeUtilization|azure-events.*|clvmd?|cmirrord|drbd-attr|lvmlockd|o2cb|pingd|storage-mon)",
        harm=Harm.FAILS,
        effect="does not work without Pacemaker or corosync",
    ),
    Limitation(
        agents=r".*:VirtualDomain",
        harm=Harm.LACKS_A_FEATURE,
        effect=_UTILIZATION,
        hint="set autoset_utilization_cpu, autoset_utilization_host_memory and "
        "autoset_utilization_hv_memory to false",
        switches={f"autoset_utilization_{name}": True for name in ("cpu", "host_memory", "hv_memory")},
    ),
    Limitation(
        agents=r".*:Xen",
        harm=Harm.LACKS_A_FEATURE,
        effect=_UTILIZATION,
        hint="remove autoset_utilization_cpu and autoset_utilization_hv_memory",
        switches={f"autoset_utilization_{name}": False for name in ("cpu", "hv_memory")},
    ),
)


def limitation_of(agent: str, parameters: Mapping[str, str]) -> Limitation | None:
    """Return the limitation of ``ocf:PROVIDER:TYPE`` with these parameters, or None if none is known."""
    for one in LIMITATIONS:
        switches = [
            parameters[name].lower() in _TRUE if parameters.get(name) else default
            for name, default in one.switches.items()
        ]
        if re.fullmatch(one.agents, agent.removeprefix("ocf:")) and (not switches or any(switches)):
            return one
    return None
