# SPDX-License-Identifier: LGPL-2.1-or-later
"""The benchmark's units: oneshots that do nothing, and depend on each other as a chain or a fan. Pure.

Each unit has two files with the same dependencies: in [Unit] for a single node, and in [X-Synod] for three
nodes, where a unit and its provider are on different nodes.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from harness.cluster import NODES

_TEXT: Final = """# SPDX-License-Identifier: LGPL-2.1-or-later
[Unit]
Description=Unit {name} of the benchmark
# It is started more often than an honest service fails.
StartLimitIntervalSec=0
{keys}
[Service]
Type=oneshot
RemainAfterExit={remains}
ExecStart=/bin/true
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Unit:
    """One of the units, whichever way it is spelled."""

    name: str
    node: str
    needs: Sequence[str] = ()
    is_exclusive: bool = True
    """Else its grant is a standing one: its start is no decision."""
    remains: bool = True
    """Else it runs again with each start of what needs it, as a gate does."""

    def alone(self) -> str:
        """Return its file for a node without a cluster."""
        return self._text(self._dependencies())

    def annotated(self) -> str:
        """Return its file for a cluster."""
        place = f"Nodes={self.node}\n" + ("" if self.is_exclusive else "Instances=all\n")
        return self._text(f"\n[X-Synod]\n{place}{self._dependencies()}")

    def _text(self, keys: str) -> str:
        return _TEXT.format(name=self.name, keys=keys, remains="yes" if self.remains else "no")

    def _dependencies(self) -> str:
        names = " ".join(self.needs)
        return f"Requires={names}\nAfter={names}\n" if names else ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Shape:
    """Units, of which the last is started."""

    units: Sequence[Unit]
    up: Sequence[str] = field(default=())
    """Units that run already."""

    @property
    def last(self) -> Unit:
        """The unit that needs all others."""
        return self.units[-1]

    @property
    def down(self) -> tuple[str, ...]:
        """The units that have to be stopped before, the last first."""
        return tuple(unit.name for unit in reversed(self.units) if unit.name not in self.up)


def chain(stem: str, length: int) -> tuple[Unit, ...]:
    """Return units each of which needs the one before."""
    names = [f"{stem}{number}.service" for number in range(length)]
    return tuple(
        Unit(name=name, node=NODES[number % len(NODES)], needs=names[max(number - 1, 0) : number])
        for number, name in enumerate(names)
    )


def fan(stem: str, width: int) -> tuple[Unit, ...]:
    """Return units that need nothing, and one that needs them all."""
    single = tuple(
        Unit(name=f"{stem}{number}.service", node=NODES[number % len(NODES)]) for number in range(width)
    )
    return *single, Unit(name=f"{stem}.service", node=NODES[0], needs=[unit.name for unit in single])
