# SPDX-License-Identifier: LGPL-2.1-or-later
"""The decisions of synod-kubernetes.service. ``make check-kubernetes`` runs it against an API server."""

import pytest

from synod.cli.kubernetes import TAINT, patch_for

OTHER = {"key": "dedicated", "effect": "NoExecute"}
MANUAL = TAINT | {"value": "nodeshutdown"}
WEAKER = MANUAL | {"effect": "NoSchedule"}


@pytest.mark.parametrize(
    ("is_off", "before", "after"),
    [
        (True, [OTHER, WEAKER], [OTHER, WEAKER, TAINT]),
        (True, [TAINT], None),
        (True, [MANUAL], None),
        (False, [WEAKER, TAINT | {"timeAdded": "2027-01-01T00:00:00Z"}, OTHER], [WEAKER, OTHER]),
        (False, [MANUAL], None),
        (False, [], None),
        (None, [TAINT], None),
        (None, [], None),
    ],
)
def test_only_its_own_taint_changes(is_off: bool | None, before: list, after: list | None) -> None:
    node = {"metadata": {"name": "a", "resourceVersion": "7"}, "spec": {"taints": before}}
    expected = after and {"metadata": {"resourceVersion": "7"}, "spec": {"taints": after}}
    assert patch_for(node, {"a": is_off}) == expected


@pytest.mark.parametrize("label", ["b", "c", ""])
def test_the_label_overrides_the_name(label: str) -> None:
    node = {"metadata": {"name": "a", "resourceVersion": "7", "labels": {"synod-node": label}}}
    assert (patch_for(node, {"a": True, "b": True, "c": False}) is not None) == (label == "b")
