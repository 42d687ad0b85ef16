# SPDX-License-Identifier: LGPL-2.1-or-later
"""Passes unhandled errors to the loop's exception handler, which ends the agent (docs/safety.md, 4.10).

asyncio reports a failed task only when the task is garbage collected, and libraries catch the errors of the
callbacks that they call. In both cases the agent would continue without a part of itself.
"""

import asyncio
from collections.abc import Coroutine, Iterator
from contextlib import contextmanager
from typing import Any, Final, TypeVar

_ResultT = TypeVar("_ResultT")
_running: Final[set[asyncio.Task[Any]]] = set()
"""The loop keeps only weak references to its tasks."""


def spawn(work: Coroutine[Any, Any, _ResultT]) -> asyncio.Task[_ResultT]:
    """Start a task whose errors nobody handles. Report an error as soon as the task has ended."""
    task = asyncio.get_running_loop().create_task(work)
    _running.add(task)
    task.add_done_callback(_ended)
    return task


def report(error: BaseException) -> None:
    """Pass an error to the exception handler of the running loop."""
    asyncio.get_running_loop().call_exception_handler({"message": "Unhandled error", "exception": error})


@contextmanager
def reported() -> Iterator[None]:
    """Report any error of the block and raise it again, so that no caller can hide it."""
    try:
        yield
    except Exception as error:
        report(error)
        raise


def _ended(task: asyncio.Task[Any]) -> None:
    _running.discard(task)
    if not task.cancelled() and (error := task.exception()) is not None:
        report(error)
