# SPDX-License-Identifier: LGPL-2.1-or-later
"""Draws the shape of a configuration from a seed, and writes it as unit files of any size.

A shape does not depend on the size, so two sizes of one seed show how a cost grows. The files pass
``synodctl verify`` and run on the nodes of a lab.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from synod.sim.clock import Rng

FAN_MAX: Final = 1000
"""The most providers of one unit. A key takes 1,024 names."""
GRAPHS: Final[dict[str, Callable[[int, int], range]]] = {
    "apart": lambda place, size: range(0),
    "triples": lambda place, size: range(place - (place % 3 > 0), place),
    "chain": lambda place, size: range(max(place - 1, 0), place),
    "layers": lambda place, size: range(max(place - 3, 0), place),
    "tree": lambda place, size: range(max(place - 1, 0) // 2, (place + 1) // 2),
    "fan-in": lambda place, size: range(min(place, 1)),
    "fan-out": lambda place, size: range(min(place, FAN_MAX) if place == size - 1 else 0),
}
"""The places of a unit's providers, which all come before it."""

_SERVICE: Final = "[Service]\nExecStart=/bin/sleep infinity\n[X-Synod]\n"
KINDS: Final = {
    "exclusive": _SERVICE,
    "several": f"{_SERVICE}Instances=2\n",
    "per-node": f"{_SERVICE}Instances=all\n",
    "floating": f"{_SERVICE}AllowOverlap=yes\n",
    "job": "[Service]\nType=oneshot\nExecStart=/bin/true\n[X-Synod]\n",
}
"""The text of each kind of unit."""

WEAK: Final = ("Wants", "After")
"""The keys that can join any two kinds."""
LINKS: Final = (
    ("Requires", "After"),
    ("Requires", "After", "ColocateWith"),
    ("Requires",),
    ("BindsTo", "After"),
    ("PartOf", "After"),
    ("RequiresAny", "AfterAny"),
    ("After",),
    WEAK,
)


@dataclass(frozen=True, slots=True)
class Part:
    """A graph of units that name no unit outside it."""

    graph: str
    kinds: tuple[str, ...] = ("exclusive",)
    """The units take these kinds in turn."""
    keys: tuple[str, ...] = LINKS[0]
    """The keys with which a unit names its providers. WEAK replaces them where the kinds forbid them."""
    address_every: int = 0
    """Every so many units, one that is no job has an Address=; 0 for none."""
    has_conflicts: bool = False
    """Whether each unit conflicts with one that does not exist."""

    def __str__(self) -> str:
        keys = (*self.keys, "Conflicts") if self.has_conflicts else self.keys
        return f"{self.graph}:{','.join(self.kinds)}:{','.join(keys)}:{self.address_every}"


@dataclass(frozen=True, slots=True)
class Unit:
    """A service, and its file."""

    name: str
    kind: str
    providers: tuple[str, ...]
    address: str
    """With its prefix length, in a network that contains that of a lab; empty if it has none."""
    text: str


def draw(seed: int, parts: int = 0) -> list[Part]:
    """Return the shape of a seed: so many ``parts``, or by default one or two."""
    rng = Rng("shape", seed)
    return [_draw_part(rng.fork(number)) for number in range(parts or rng.pick((1, 1, 2)))]


def _draw_part(rng: Rng) -> Part:
    kinds = ("exclusive", *KINDS)
    return Part(
        graph=rng.pick(tuple(GRAPHS)),
        kinds=tuple(rng.pick(kinds) for _ in range(rng.pick((1, 1, 2, 3)))),
        keys=rng.pick((LINKS[0], LINKS[0], *LINKS)),
        address_every=rng.pick((0, 0, 1, 3)),
    )


def units(shape: Sequence[Part], size: int) -> list[Unit]:
    """Return ``size`` services, shared evenly by the parts. Providers come before their dependents."""
    found: list[Unit] = []
    for number, part in enumerate(shape):
        first, count = len(found), len(range(number, size, len(shape)))
        for place in range(count):
            kind = part.kinds[place % len(part.kinds)]
            providers = [found[first + one] for one in GRAPHS[part.graph](place, count)]
            lines = [f"{key}={one.name}\n" for one in providers for key in _keys(part.keys, kind, one.kind)]
            if part.has_conflicts and kind != "floating":
                lines.append("Conflicts=absent.service\n")
            address = ""
            if part.address_every and place % part.address_every == 0 and kind != "job":
                address = f"10.77.{1 + len(found) // 250}.{1 + len(found) % 250}/16"
                lines.append(f"Address={address}\n")
            names = tuple(one.name for one in providers)
            found.append(
                Unit(f"p{number}-{place}.service", kind, names, address, KINDS[kind] + "".join(lines))
            )
    return found


def _keys(keys: tuple[str, ...], kind: str, provider: str) -> tuple[str, ...]:
    """Return the keys with which one kind of unit names another, so that both can run."""
    if kind == "floating" and (provider != kind or "RequiresAny" in keys):
        return WEAK
    if provider == "job" and ("BindsTo" in keys or "RequiresAny" in keys):
        return WEAK
    may_colocate = kind == provider and kind in ("exclusive", "floating")
    return tuple(key for key in keys if key != "ColocateWith" or may_colocate)
