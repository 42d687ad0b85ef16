# SPDX-License-Identifier: LGPL-2.1-or-later
"""The delays with which two machines that fence each other leave one survivor (synod.fence(5)).

Both may begin at the same moment. The node with the longer delay survives only if its own request has ended
before that delay has. Nothing but the time limit of the devices bounds how long a request takes.

A delay belongs to the node that is fenced, so that both machines can have the same files.
"""

from collections.abc import Iterator, Sequence

from synod.base.usec import Usec, format_span
from synod.config.finding import Finding
from synod.fence.config import DeviceError, FenceConfig
from synod.fence.reports import NodeInfo


def race_errors(config: FenceConfig, nodes: Sequence[NodeInfo]) -> Iterator[Finding]:
    """Yield an error if exactly two ``nodes`` can be fenced, and they have delays that protect neither.

    The error disables no device. A cluster lengthens such a delay (engine/fencing/two_node.py).
    """
    match sorted(nodes, key=lambda info: (-info.delay_usec, -info.randomized_delay_usec)):
        case [first, second] if first.delay_usec or first.randomized_delay_usec:
            needed = Usec(second.delay_usec + second.randomized_delay_usec + second.timeout_usec)
            if first.delay_usec >= needed:
                return
            topology, span = config.topology_of(first.node), format_span(needed)
            message = (
                f"'{first.node}' and '{second.node}' could switch each other off: the fencing of "
                f"'{second.node}' may take {span}, and that of '{first.node}' may begin sooner"
            )
            hint = f"use DelaySec={span} or more for '{first.node}' alone, or lower TimeoutSec="
            yield DeviceError(topology.path, topology.delay_line, message, hint).finding
