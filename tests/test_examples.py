# SPDX-License-Identifier: LGPL-2.1-or-later
"""The checks of examples/ that need no nodes, so that ``make check`` runs them."""

import re

from faults.storage.recipes import RECIPES
from harness.examples.pairs import PAIRS
from tests.nodes.applications import test_groups
from tests.nodes.fencing import disk_pair
from tests.nodes.operations import test_ansible, test_examples, test_gfs2, test_patroni
from tests.nodes.rack import test_standalone
from tests.paths import ROOT


def test_every_example_has_a_test() -> None:
    names = [path.parent.name for path in (ROOT / "examples").glob("*/README.md")]
    tests = vars(test_examples) | {
        "test_ansible": test_ansible.test_the_cluster_is_built_once,
        "test_counter": test_groups.test_the_counter_survives_kill_and_power_loss,
        "test_gfs2": test_gfs2.test_a_shutdown_leaves_in_order,
        "test_patroni": test_patroni.test_the_address_follows_a_switchover_and_a_power_loss,
        "test_postgresql": test_standalone.test_postgresql,
        "test_shared-disk": disk_pair,
    }
    elsewhere = {*PAIRS, *(recipe.name for recipe in RECIPES)}  # test_pairs.py and test_storage.py
    assert [name for name in names if f"test_{name}" not in tests and name not in elsewhere] == []


def test_no_example_has_a_fixed_password() -> None:
    fixed = re.compile(r"""(?:requirepass |masterauth |password(?:=|: )|PASSWORD |:replicator:)["']?\w+""")
    files = [path for path in (ROOT / "examples").rglob("*") if path.is_file() and path.suffix != ".pyc"]
    assert [(path.name, found) for path in files for found in fixed.findall(path.read_text())] == []
