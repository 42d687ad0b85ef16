# SPDX-License-Identifier: LGPL-2.1-or-later
"""faults.storage: the order of the trials, and whether its mutations and recipes still fit the tree."""

import ast

import pytest

from faults.storage.__main__ import planned, schedule
from faults.storage.kinds import KINDS
from faults.storage.mutations import MUTATIONS, Mutation
from faults.storage.recipes import RECIPES, Recipe
from harness.command import select
from synod.base.errors import UsageError
from tests.paths import ROOT


def test_the_plan_has_each_recipe_and_each_kind_and_only_faults_that_apply() -> None:
    steps = planned()
    assert {step.recipe.name for step in steps} == {recipe.name for recipe in RECIPES}
    assert {step.kind for step in steps} == set(KINDS)
    assert [step for step in steps if not step.kind.applies_to(step.recipe)] == []
    assert len(steps) >= 60
    assert sum(step.kind.is_pause for step in steps) >= 20


def test_two_rounds_play_each_fault_with_and_without_a_private_namespace() -> None:
    steps = [
        (step.recipe.name, step.kind.name, step.has_namespace) for step in schedule(RECIPES, KINDS, None)
    ]
    assert len(set(steps)) == len(steps) >= 50
    assert {(recipe, kind, not flag) for recipe, kind, flag in steps} == set(steps)
    assert {recipe for recipe, kind, _ in steps if kind == "link-then-power"} == {
        "mariadb-drbd",
        "redis-drbd",
        "postgresql-pair",
        "postgresql-ocf",
    }


def test_a_few_trials_are_spread_over_the_recipes_and_need_one_lab_each() -> None:
    names = [step.recipe.name for step in schedule(RECIPES[:3], KINDS, 5)]
    assert names == ["iscsi-lvm", "iscsi-lvm", "nfs", "nfs", "mariadb-drbd"]


def test_a_selection_without_a_trial_is_refused() -> None:
    with pytest.raises(UsageError, match="none of these recipes"):
        schedule(select(RECIPES, "nfs", "recipe"), select(KINDS, "link-then-power", "kind"), 1)


@pytest.mark.parametrize("recipe", RECIPES, ids=lambda recipe: recipe.name)
def test_a_readme_has_the_sections_that_a_trial_repeats(recipe: Recipe) -> None:
    assert ({"Start"} if recipe.is_local else {"Start", "Switch over", "Stop"}) <= set(recipe.sections)


@pytest.mark.parametrize("mutation", MUTATIONS, ids=lambda mutation: mutation.name)
def test_a_mutation_changes_the_code_and_names_its_trials(mutation: Mutation) -> None:
    text = (ROOT / mutation.file).read_text()
    assert ast.dump(ast.parse(mutation.edit(text))) != ast.dump(ast.parse(text))
    assert schedule(select(RECIPES, mutation.recipes, "recipe"), select(KINDS, mutation.kinds, "kind"), 1)
