# SPDX-License-Identifier: LGPL-2.1-or-later
"""The syntax of [X-OCF]."""

import json

import pytest

from synod.config.ocf import Timing, parse_resource
from synod.config.values import TIMEOUT_MAX
from synod.early import unit_syntax


def parse(*texts):
    texts = ("Agent=ocf:heartbeat:Dummy", *texts)
    files = [unit_syntax.parse(f"[X-OCF]\n{text}\n".encode(), f"{at}.conf") for at, text in enumerate(texts)]
    return parse_resource("synod-ocf@r.service", files)


@pytest.mark.parametrize("value", ["", "a=b", '-c "x y" \\d', "100% $HOME %i #;'ü"])
def test_a_value_is_literal(value):
    assert parse(f"Parameter=p={value}")[0].parameters["p"].value == value


@pytest.mark.parametrize("value", ["", " a\nb ", '"a"', "a\\", "ü"])
def test_a_quoted_value_is_json(value):
    assert parse(f"Parameter=p={json.dumps(value)}")[0].parameters["p"].value == value


def test_later_lines_replace_and_reset():
    resource, _ = parse("Parameter=a=1\nParameter=b=1\nMeta=x=1", "Parameter=a=2\nMeta=\nMeta=clone-max=3")
    assert {name: one.value for name, one in resource.parameters.items()} == {"a": "2", "b": "1"}
    assert list(resource.meta) == ["clone_max"]


def test_timeouts():
    text = "MonitorIntervalSec=infinity\n[Service]\nTimeoutSec=2\nTimeoutStartSec=x\nTimeoutStopSec=0"
    assert parse(text)[0].timing == Timing(
        start_usec=2_000_000,
        stop_usec=TIMEOUT_MAX,
        monitor_usec=20_000_000,
        interval_usec=None,
        promoted_interval_usec=None,
    )


@pytest.mark.parametrize(
    "line",
    [
        "Agent=Dummy",
        "Agent=ocf:..:sh",
        "Agent=ocf:a:b/c",
        "Parameter=hunter2",
        "Parameter=a b=hunter2",
        'Parameter=a="hunter2',
        'Parameter=a="\\u0000"',
        'Parameter=a="\\ud800"',
        "Parameters=a=hunter2",
        "Credential=a=../hunter2",
        "Meta=timeout=1",
        "MonitorIntervalSec=0",
        "MonitorTimeoutSec=infinity",
        "no assignment",
        "[OCF]",
        "[X-OCF",
    ],
)
def test_a_bad_line_is_named_without_its_value(line):
    resource, (error,) = parse(line)
    assert (resource, error.file, error.line) == (None, "1.conf", 2)
    assert "hunter2" not in str(error)
