# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.config.keys: what ``synodctl show`` prints can be written into a unit file."""

import json
from dataclasses import fields

import pytest

from synod.base.ids import UnitName
from synod.config.annotation import parse_annotation
from synod.config.keys import SCALAR_KEYS, assignments, format_value, parse_value
from synod.config.specifiers import Host
from synod.early.unit_syntax import parse
from synod.model.spec import SPEC_KEYS, UnitSpec


def parsed(lines: list[str]) -> UnitSpec:
    file = parse("\n".join(["[X-Synod]", *lines, ""]).encode(), "web.service")
    annotation = parse_annotation(UnitName("web.service"), [file], Host())
    assert annotation is not None
    assert annotation.spec is not None, annotation.findings
    return annotation.spec


def shown(spec: UnitSpec) -> list[str]:
    values = {one.name: getattr(spec, one.name) for one in fields(spec)}
    data = {name: list(map(str, one)) if isinstance(one, tuple) else one for name, one in values.items()}
    return [f"{key}={value}" for key, value in assignments(json.loads(json.dumps(data))).items()]


@pytest.mark.parametrize(
    "written",
    [
        "Instances=all",
        "Instances=1; AllowOverlap=yes; FailbackDelaySec=1min 30s",
        "Requires=zone=a/db.service+2 cache.service; ColocateWith=log.service",
        "Where=zone!=a; Prefer=zone=b:10; Uses=memory:4; Spread=rack:2; PreferApart=db.service:5",
        "Ticket=north !south; LossPolicy=fence",
        "LossPolicy=freeze; RogueCopy=alarm; OnStopFailure=fence; OnQuorumLoss=stop; Manage=no",
        "LossPolicy=stop; RogueCopy=stop; OnStopFailure=block; OnQuorumLoss=freeze; OnNodeShutdown=move",
        "OnNodeShutdown=wait; MoveMode=start-first; OnUnitFailure=ignore; Priority=-5",
        "OnNodeShutdown=wait:10min; HealthCheck=test -e '/a b'; HealthCheckIntervalSec=infinity",
    ],
)
def test_the_keys_are_shown_as_written_and_give_the_same_annotation(written: str) -> None:
    spec = parsed(written.split("; "))
    assert set(written.split("; ")) <= set(shown(spec))
    assert parsed(shown(spec)) == spec


@pytest.mark.parametrize("key", SCALAR_KEYS)
def test_every_default_can_be_written(key: str) -> None:
    default = SPEC_KEYS[key].default
    text = format_value(key, default)
    value = parse_value(key, text) if text else ""
    assert (value, type(value)) == (default, type(default))
