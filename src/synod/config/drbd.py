# SPDX-License-Identifier: LGPL-2.1-or-later
"""What Synod needs in drbd.conf(5) of DRBD 8.4; see synod-drbd(8)."""

from typing import Final

PROGRAM: Final = "/usr/lib/synod/synod-drbd"
FENCING: Final = "resource-and-stonith"
"""The only policy under which DRBD acknowledges no write until the fence-peer handler has succeeded."""
HANDLERS: Final = ("fence-peer", "unfence-peer", "split-brain")
"""Each is also a verb of PROGRAM."""
PARAMETERS: Final = {"adjust_master_score": "5 10 1000 10000"}
"""Defaults for the resource agent. Its own first score is 0, which bars every copy that is only Consistent,
even one that is ahead of its peer. Synod tells the two apart (docs/safety.md, 4.17)."""


def is_drbd(agent: str) -> bool:
    """Return whether ``ocf:PROVIDER:TYPE`` is the resource agent of DRBD."""
    return agent.endswith(":drbd")


def required_lines(handlers: tuple[str, ...] = HANDLERS, *, with_fencing: bool = True) -> str:
    """Return these settings in the syntax of drbd.conf, on one line."""
    listed = " ".join(f'{name} "{PROGRAM} {name}";' for name in handlers)
    sections = (with_fencing and f"disk {{ fencing {FENCING}; }}", listed and f"handlers {{ {listed} }}")
    return " ".join(section for section in sections if section)
