# SPDX-License-Identifier: LGPL-2.1-or-later
"""Passes unhandled errors to the loop's exception handler, which ends the agent (docs/safety.md, 4.10).

asyncio reports a failed task only when the task is garbage collected, and libraries catch the errors of the
callbacks that they call. In both cases the agent would continue without a part of itself.

All nodes have the same log and the same unit files, so an error that those provoke would end every agent.
Work that only follows them is therefore *optional*: its errors go to note_defect() (docs/safety.md, 4.12).
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, Final, TypeVar

RETRY_SEC: Final = 10.0
"""The pause of optional work after a defect. A defect often depends on a state that passes."""

defects: Final[dict[str, str]] = {}
"""A text for the health about each optional work that has raised an error in this process."""
_logger: Final = logging.getLogger(__name__)
_ResultT = TypeVar("_ResultT")
_running: Final[set[asyncio.Task[Any]]] = set()
"""The loop keeps only weak references to its tasks."""


def report(error: BaseException) -> None:
    """Pass an error to the exception handler of the running loop."""
    asyncio.get_running_loop().call_exception_handler({"message": "Unhandled error", "exception": error})


def spawn(
    work: Coroutine[Any, Any, _ResultT], on_error: Callable[[BaseException], None] = report
) -> asyncio.Task[_ResultT]:
    """Start a task that nobody awaits. Pass on its error as soon as it has ended."""
    task = asyncio.get_running_loop().create_task(work)
    _running.add(task)
    task.add_done_callback(partial(_ended, on_error))
    return task


def note_defect(name: str, error: BaseException) -> None:
    """Go on after an error of optional work. ``name`` is a phrase such as "the history"."""
    if isinstance(error, MemoryError):
        report(error)
    elif name not in defects:
        defects[name] = (
            f"A defect of Synod ({error!r:.200}) has interrupted {name} on this node. See the journal "
            "there; a restart of synod.service clears this warning."
        )
        _logger.error("The agent goes on after a defect in %s.", name, exc_info=error)


async def keep_trying(name: str, work: Callable[[], Awaitable[object]]) -> None:
    """Do optional work, and begin it again after each error."""
    while True:
        try:
            await work()
        except Exception as error:  # noqa: BLE001 (an error of the engine has already ended the agent)
            note_defect(name, error)
        else:
            return
        await asyncio.sleep(RETRY_SEC)


@contextmanager
def reported() -> Iterator[None]:
    """Report any error of the block and raise it again, so that no caller can hide it."""
    try:
        yield
    except Exception as error:
        report(error)
        raise


def _ended(on_error: Callable[[BaseException], None], task: asyncio.Task[Any]) -> None:
    _running.discard(task)
    if not task.cancelled() and (error := task.exception()) is not None:
        on_error(error)
