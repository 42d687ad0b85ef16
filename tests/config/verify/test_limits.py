# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.config.verify.limits: what counts, and which changes of a large cluster are refused."""

import pytest

from synod.config.dropins import scan
from synod.config.finding import Severity
from synod.config.specifiers import Host
from synod.config.verify.limits import excess, graph_of_units, growth
from synod.config.verify.linter import load_all, verify
from tests.config.verify.test_linter import ETC, annotated, put


def units(count):
    return {f"s{place}.service": () for place in range(count)}


def address(place):
    return f"synod-address@10.0.{place // 200}.{place % 200}-16.service"


def addresses(count):
    owner = {"a.service": [address(place) for place in range(count)]}
    return owner | {address(place): ["a.service"] for place in range(count)}


def dependencies(count):
    return {"a.service": list(units(count))}


@pytest.mark.parametrize(
    ("graph", "most", "what"),
    [
        (units, 5000, "annotated units"),
        (addresses, 1000, "addresses"),
        (dependencies, 20000, "dependencies"),
    ],
)
def test_only_growth_beyond_a_limit_is_refused(graph, most, what):
    full, over = graph(most), graph(most + 2)
    assert (excess(full), growth({}, full)) == (None, None)
    assert f"{most + 2} {what}, but the limit of a cluster is {most}" in str(excess(over))
    assert growth(full, graph(most + 1))
    assert growth(over, graph(most + 3))
    assert (growth(over, over), growth(over, graph(most + 1))) == (None, None)


def test_an_address_can_be_replaced_at_the_limit():
    full = addresses(1000)
    assert growth(full, full | {"a.service": [*full["a.service"][1:], address(1000)]}) is None


def wide(place, count=1000):
    names = " ".join(units(count))
    return {f"a{place}.service": annotated(f"Wants={names}")}


def test_files_count_together_with_the_installed_units(tmp_path):
    for place in range(20):
        put(tmp_path, **wide(place))
    put(tmp_path / "new", **wide(20, 1))
    files = [tmp_path / "new" / ETC / "a20.service"]
    (one,) = verify(tmp_path, files)
    assert (one.code, one.severity) == ("over-limit", Severity.ERROR)
    assert "20001 dependencies" in one.message
    known = verify(tmp_path, files, cluster=lambda: {"a20.service": ["s0.service"]})
    assert "over-limit" not in [one.code for one in known]
    put(tmp_path, **wide(20, 2))
    assert "over-limit" not in [one.code for one in verify(tmp_path, files)]
    assert [one.severity for one in verify(tmp_path) if one.code == "over-limit"] == [Severity.WARNING]


@pytest.mark.slow
def test_a_template_that_names_ever_more_instances(tmp_path):
    put(tmp_path, **{"t@.service": annotated("Wants=t@%i0.service t@%i1.service")})
    assert excess(graph_of_units(load_all(scan(tmp_path), Host()).values()))
