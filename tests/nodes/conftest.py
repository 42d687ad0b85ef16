# SPDX-License-Identifier: LGPL-2.1-or-later
"""Hands out labs. A test states its needs with the markers of labs.py, and uses one of these fixtures:

- ``cluster`` and ``running``: a cluster of three that all tests with the same needs share. It is discarded
  after a test that fails or does not leave it as new.
- ``module_lab``: new machines, which a fixture of the module sets up. They are discarded after a test that
  fails or changes the cluster's configuration, unless the tests build on each other.
- ``new_lab``: new machines for a single test.

A traceback of Synod in a journal is an error of the test that caused it.
"""

from collections.abc import Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from typing import Any, Final

import pytest

from harness.cluster import Cluster, join_all
from synod.base.errors import SynodError
from synod.lab.kinds import kind
from tests.nodes.inspection import configuration, differences, facts
from tests.nodes.labs import RELEASES, Labs, Needs, remove_orphans

DB = """[Unit]
Description=Database
[X-Synod]
Nodes=node1
[Service]
Type=notify
NotifyAccess=all
ExecStart=/bin/sh -c 'sleep 0.2; systemd-notify --ready; exec sleep infinity'
"""
WEB = """[Unit]
Description=Web
[X-Synod]
Requires=db.service
After=db.service
Nodes=node2
[Service]
ExecStart=/bin/sleep infinity
"""

_WAYS: Final = ("cluster", "module_lab", "new_lab")
_BUILDS_MAX: Final = 2
_LABS: Final = pytest.StashKey[Labs]()


def _marked(node: pytest.Item | pytest.Collector) -> dict[str, Any]:
    markers = reversed(list(node.iter_markers("needs")))
    return {name: value for marker in markers for name, value in marker.kwargs.items()}


def _needs(node: pytest.Item | pytest.Collector, release: str) -> Needs:
    fields = _marked(node)
    fields.pop("releases", None)
    return Needs(release=release, **fields)


def _way(item: pytest.Item) -> str | None:
    """Return the fixture through which a test gets its lab, if it gets one."""
    names = getattr(item, "fixturenames", ())
    return next((way for way in _WAYS if way in names and "labs" in names), None)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "release" in metafunc.fixturenames:
        releases = _marked(metafunc.definition).get("releases", RELEASES[-1:])
        if metafunc.definition.get_closest_marker("smoke"):
            wanted = _needs(metafunc.definition, RELEASES[-1])
            is_plain = not (wanted.packages or wanted.kernel)
            assert is_plain, "make check builds only the plain image"
            assert RELEASES[-1] in releases, "make check runs only the newer release"
        metafunc.parametrize("release", releases, indirect=True)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Sort the tests so that each lab boots once. Those that boot labs themselves run while none is up."""

    def key(item: pytest.Item) -> tuple[object, ...]:
        if way := _way(item):
            return True, way, _needs(item, item.callspec.params["release"]), item.path
        return (bool(item.get_closest_marker("system")),)

    items.sort(key=key)


@pytest.hookimpl(wrapper=True)
def pytest_runtestloop(session: pytest.Session) -> Generator[None, object, object]:
    """Build the missing images first, so that no build counts against a timeout or competes with a lease."""
    wanted = {_needs(item, item.callspec.params["release"]) for item in session.items if _way(item)}
    if wanted and not (session.config.option.collectonly or session.config.option.setupplan):
        images = {(kind(has_kernels=one.kernel), one.release, one.packages) for one in wanted}
        try:
            remove_orphans()
            with ThreadPoolExecutor(_BUILDS_MAX) as pool:
                list(pool.map(lambda image: image[0].layers(*image[1:], None), images))
        except SynodError as error:
            pytest.exit(str(error), pytest.ExitCode.TESTS_FAILED)
    return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed and _way(item) and _LABS in item.config.stash:
        item.config.stash[_LABS].spoil(item.nodeid, f"it failed in its {report.when}")
    return report


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    if _LABS in item.config.stash:
        item.config.stash[_LABS].discard_if_spoiled()


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if labs := config.stash.get(_LABS, None):
        booted = f"labs: {len(labs.boots_sec)} booted in {sum(labs.boots_sec):.0f} s"
        terminalreporter.section(f"{booted}, {len(labs.discards)} discarded")
        for line in labs.discards:
            terminalreporter.write_line(line)


@pytest.fixture(scope="session")
def labs(pytestconfig: pytest.Config) -> Iterator[Labs]:
    """The source of all labs."""
    pytestconfig.stash[_LABS] = made = Labs()
    yield made
    made.discard()


@pytest.fixture(scope="module")
def release(request: pytest.FixtureRequest) -> str:
    """The Debian release of the nodes."""
    return request.param


@pytest.fixture(autouse=True)
def no_traceback(request: pytest.FixtureRequest) -> Iterator[None]:
    """Read the journals after a test and its other fixtures."""
    yield
    if labs := request.config.stash.get(_LABS, None):
        labs.check_journals()


@pytest.fixture(autouse=True)
def same_configuration(request: pytest.FixtureRequest) -> Iterator[None]:
    """Compare a module's lab before and after a test. pytest sets up the fixtures of the module first.

    Machines and units are not compared: the module's fixtures start those that the next test needs.
    """
    labs = request.config.stash.get(_LABS, None)
    if _way(request.node) != "module_lab" or (lab := labs.current).needs.in_order:
        yield
        return
    describe = partial(configuration, varying=lab.needs.varying)
    before = describe(lab.cluster)
    yield
    if not lab.is_spoiled and (found := differences(describe, lab.cluster, before)):
        labs.spoil(request.node.nodeid, "; ".join(found))


@pytest.fixture
def new_lab(request: pytest.FixtureRequest, labs: Labs, release: str) -> Iterator[Cluster]:
    """New machines without a cluster."""
    yield labs.boot(_needs(request.node, release)).cluster
    labs.finish()


@pytest.fixture(scope="module")
def module_lab(request: pytest.FixtureRequest, labs: Labs, release: str) -> Iterator[Cluster]:
    """New machines without a cluster, according to the markers of the module."""
    lab = labs.boot(_needs(request.node, release))
    # pytest has no public way to end a fixture before its scope ends. This also ends those that use it.
    lab.end_fixtures = lambda: request._fixturedef.finish(request)
    yield lab.cluster
    lab.end_fixtures = None
    labs.finish()


@pytest.fixture
def cluster(request: pytest.FixtureRequest, labs: Labs, release: str) -> Iterator[Cluster]:
    """The shared cluster with db on node1 and web on node2, both stopped."""
    wanted = replace(_needs(request.node, release), has_broker=release != "bookworm")
    lab = labs.current
    if lab is None or lab.needs != wanted or not lab.as_new:
        lab = labs.boot(wanted)
        join_all(lab.cluster, is_fast=False)
        lab.cluster.install(db_service=DB, web_service=WEB)
        lab.cluster.settle()
        _stop_units(lab.cluster)
        lab.as_new = facts(lab.cluster)
    yield lab.cluster
    if not lab.is_spoiled and (found := _left_behind(lab.cluster, lab.as_new)):
        labs.spoil(request.node.nodeid, "; ".join(found))


def _stop_units(cluster: Cluster) -> None:
    for unit in ("web.service", "db.service"):
        cluster.stop(unit)


def _left_behind(cluster: Cluster, as_new: set[str]) -> list[str]:
    if off := [node for node in cluster.lab.state.nodes if not cluster.lab.is_on(node)]:
        return [f"{node} is off" for node in off]
    if cluster.lab.state.cuts:
        return ["a link is cut"]
    try:
        cluster.wait(lambda: all(map(cluster.is_quorate, cluster.members)), "all members have a quorum")
        _stop_units(cluster)
    except SynodError as error:
        return [str(error)]
    return differences(facts, cluster, as_new)


@pytest.fixture
def running(cluster: Cluster) -> Cluster:
    """The same with both running."""
    cluster.ok("node3", "systemctl", "start", "web.service")
    return cluster
