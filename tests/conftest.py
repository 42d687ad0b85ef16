# SPDX-License-Identifier: LGPL-2.1-or-later
"""Settings for all tests: the plugins, Hypothesis, traces, the event loop and the garbage collector."""

import asyncio
import gc
import inspect
import os
import time
from collections.abc import Callable, Generator, Iterator
from typing import Final

import pytest
from hypothesis import HealthCheck, settings

from tests.virtual_clock import VirtualClockLoop

pytest_plugins = ["tests.results", "tests.tiers"]

YOUNG_MAX: Final = 50_000
"""New objects between two garbage collections. Most objects of a simulated cluster live until its end."""

# A machine that is busy with other things finds no faults that are not there.
settings.register_profile("untimed", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("untimed")

# The expected outputs have times.
os.environ["TZ"] = "UTC"
time.tzset()


class NoTrace:
    """Replaces the trace of a simulated world. It has no digest, so a test that reads one fails."""

    def __init__(self, *unions: object) -> None:
        pass

    def add(self, *values: object) -> None:
        pass


@pytest.fixture(scope="module")
def no_traces() -> Iterator[None]:
    """Save the time that the digests of traces take, in a module that simulates much and reads none."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("synod.sim.world.Trace", NoTrace)
        patch.setattr("simtest.log.world.Trace", NoTrace)
        yield


def pytest_asyncio_loop_factories(item: pytest.Item) -> dict[str, Callable[[], asyncio.AbstractEventLoop]]:
    if item.get_closest_marker("real_clock") or item.get_closest_marker("system"):
        return {"real": asyncio.SelectorEventLoop}
    return {"virtual": VirtualClockLoop}


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Keep the garbage collector from searching the modules and the tests, which stay until the end."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.set_threshold(YOUNG_MAX)
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(
    item: pytest.Item, nextitem: pytest.Item | None
) -> Generator[None, object, object]:
    """Collect a test's futures when it is over.

    One that is collected with an error logs a traceback, and formatting that calls ast.parse(). In the
    middle of another ast.parse(), Python 3.11.2 answers with a SystemError (CPython issue 106905).

    Objects that outlive a module, such as reports and caches, are frozen, or each collection would take
    longer than the one before.
    """
    try:
        return (yield)
    finally:
        if nextitem is not None and nextitem.path != item.path:
            gc.collect()
            gc.freeze()
        elif inspect.iscoroutinefunction(getattr(item, "function", None)):
            gc.collect()
