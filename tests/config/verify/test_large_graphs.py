# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.config.verify: the checks of chains, layers, fans and rings take linear work."""

from functools import partial

import pytest

from synod.base.ids import UnitName
from synod.config.edits import edits
from synod.config.specifiers import Host
from synod.config.verify.linter import verify
from tests.config.verify.test_linter import ETC, annotated, found, put
from tests.work import assert_linear

SHAPES = {
    "chain": lambda place, _: range(max(place - 1, 0), place),
    "layers": lambda place, _: range(max(place - 3, 0), place),
    "fan-in": lambda place, _: range(min(place, 1)),
    "fan-out": lambda place, size: range(place if place == size - 1 else 0),
    "ring": lambda place, size: [(place + 1) % size],
}
ADDRESS = "Address=10.0.{high}.{low}/16@eth0"
KINDS = {
    "requires": ("Requires={names}\nAfter={names}", ""),
    "unordered": ("Requires={names}", ""),
    "conflicts": ("Requires={names}\nConflicts=x{place}.service", ""),
    "colocation": ("ColocateWith={names}\nSeparateFrom=x{place}.service\nNodes=a b", "After={names}"),
    "anchored": ("Requires={names}\nNodes=a", ""),
    "floating": ("Requires={names}\nAllowOverlap=yes", ""),
    "tickets": ("Requires={names}\nTicket=t\nHealthCheckThreshold=2", ""),
    "addresses": (f"Requires={{names}}\n{ADDRESS}", ""),
}
CASES = [(shape, kind) for shape in ("chain", "layers") for kind in KINDS]
CASES += [("fan-in", "requires"), ("fan-out", "requires"), ("fan-out", "colocation"), ("ring", "requires")]


def plant(root, shape, kind, size):
    for place in range(size):
        names = " ".join(f"s{one}.service" for one in SHAPES[shape](place, size))
        values = {"names": names, "place": place, "high": place // 200, "low": 1 + place % 200}
        put(root, **{f"s{place}.service": annotated(*(text.format(**values) for text in KINDS[kind]))})


@pytest.mark.parametrize(("shape", "kind"), CASES)
def test_verify(tmp_path, shape, kind):
    def prepare(size):
        plant(tmp_path, shape, kind, size)
        return partial(verify, tmp_path, stop_usec=1)

    assert_linear(prepare, 120)
    assert not found(tmp_path, "internal")


def test_the_comparison_of_new_files(tmp_path):
    put(tmp_path, **{"synod-address@.service": annotated()})

    def prepare(size):
        plant(tmp_path / "new", "chain", "addresses", size)
        files = sorted((tmp_path / "new" / ETC).iterdir())
        return partial(edits, tmp_path, files, [UnitName(one.name) for one in files], Host())

    assert_linear(prepare, 40)
