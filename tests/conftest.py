# SPDX-License-Identifier: LGPL-2.1-or-later
"""Disables the deadlines of Hypothesis, and collects the garbage of each asyncio test when it ends."""

import contextlib
import gc
import inspect
import os
from collections.abc import Generator

import pytest
from hypothesis import HealthCheck, settings

pytest_plugins = ["tests.tiers"]

# A machine that is busy with other things finds no faults that are not there.
settings.register_profile("untimed", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("untimed")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Collect a test's futures when it is over.

    One that is collected with an error logs a traceback, and formatting that calls ast.parse(). In the
    middle of another ast.parse(), Python 3.11.2 answers with a SystemError (CPython issue 106905).

    Such a test runs on the real clock, so it is not nice, whatever "make check" says: after half a second
    without a processor a peer counts as lost.
    """
    if not inspect.iscoroutinefunction(getattr(item, "function", None)):
        return (yield)
    gc.freeze()  # so that only what the test makes is searched
    nice = os.getpriority(os.PRIO_PROCESS, 0)
    with contextlib.suppress(PermissionError):
        os.setpriority(os.PRIO_PROCESS, 0, min(nice, 0))
    try:
        return (yield)
    finally:
        os.setpriority(os.PRIO_PROCESS, 0, nice)
        gc.collect()
        gc.unfreeze()
