# SPDX-License-Identifier: LGPL-2.1-or-later
"""Compares plans with the expected states of an external suite of scheduler tests.

The suite is looked for beside the repository, and none of its text is copied here. It provides the expected
states and its own checker. Without it these tests fail in ``make check-full``, and are skipped elsewhere.
"""

import importlib.util
import json
import os
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from synod.importers.cib.answer import Answer, answer
from synod.importers.cib.load import Loaded, load
from synod.importers.cib.parse.document import read
from synod.importers.cib.scheduler.schedule import plan
from synod.importers.cib.translate.annotate import translate
from synod.importers.cib.translate.machine import Machine
from synod.importers.cib.translate.nodes import node_name
from tests.paths import ROOT
from tests.tiers import Tier

SUITE = Path(os.environ.get("SYNOD_PACEMAKER_SUITE") or ROOT.parent / "shared/peers/pacemaker-scheduler")
GOALS = {1: 1.0, 2: 0.97, 3: 0.85}


@pytest.fixture(scope="module", autouse=True)
def _require_suite(pytestconfig: pytest.Config) -> None:
    if not (SUITE / "index.json").exists():
        reason = f"the comparison with Pacemaker needs its scheduler tests in {SUITE}; see HACKING.md"
        if pytestconfig.getoption("tier") in (Tier.FULL, Tier.RELEASE):
            pytest.fail(reason, pytrace=False)
        pytest.skip(reason)


@pytest.fixture(scope="module")
def judge() -> Any:
    spec = importlib.util.spec_from_file_location("judge", SUITE / "score.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def cases() -> Iterator[tuple[str, dict[str, Any]]]:
    for case in json.loads((SUITE / "index.json").read_text()):
        yield case["case"], case


def look(name: str, now: object) -> tuple[Loaded, Answer]:
    loaded = load(read(SUITE / "xml" / f"{name}.xml"), "" if now is None else str(now))
    return loaded, answer(loaded, plan(loaded.cluster))


def test_agreement(judge: Any) -> None:
    """Placement and fencing are exact on what moves, and each difference is explained."""
    total, exact, wrong = Counter[int](), Counter[int](), []
    for name, case in cases():
        asked = judge.Case(str(SUITE), name)
        _, found = look(name, asked.g["now"])
        verdict = asked.compare(found)[0]
        if verdict != "exact":
            wrong.append(name)
        if "no-placement-change" not in case["features"]:
            total[case["tier"]] += 1
            exact[case["tier"]] += verdict == "exact"
    for tier, goal in GOALS.items():
        assert exact[tier] >= goal * total[tier], f"tier {tier}: {exact[tier]} of {total[tier]}"
    lines = (Path(__file__).parent / "differences.txt").read_text().splitlines()
    assert wrong == sorted(line.partition(":")[0] for line in lines if line and not line.startswith("#"))


def test_every_file_is_translated(root: Path) -> None:
    """The translation allows each node on which Pacemaker would start a resource."""
    machine = Machine(root)
    for name, _ in cases():
        loaded = load(read(SUITE / "xml" / f"{name}.xml"))
        translation = translate(loaded, machine)
        assert all(one.line > 0 and one.what for ones in translation.report().values() for one in ones), name
        for task, resource, host in answer(loaded, plan(loaded.cluster))["actions"]:
            for unit in translation.of(resource) if task == "start" else ():
                keys, node = translation.units[unit], node_name(host)
                assert node not in keys.get("AvoidNodes", ()), (name, unit)
                assert not node or node in keys.get("Nodes", [node]), (name, unit)
