# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs synodctl or fencectl, and maps each error to a message and an exit status."""

import gc
import signal
import sys
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, NoReturn

import click

from synod.api.client import status_of
from synod.base.errors import SynodError
from synod.base.exits import ExitStatus
from synod.cli.common import output
from synod.cli.common.options import with_json_mode
from synod.early.standard_streams import ensure_standard_streams

INTERRUPTED: Final = 128 + signal.SIGINT
_OUTPUT_FAILED: Final = "cannot write to standard output; is the disk full?"

Dispatch = Callable[[Sequence[str]], object]
"""Runs the verb in the arguments. A result that is an integer is the exit status."""


def run_and_exit(program: str, dispatch: Dispatch) -> NoReturn:
    """Run a program with the arguments of this process, and exit."""
    ensure_standard_streams()
    gc.freeze()  # otherwise the exit searches all modules for garbage, which takes a tenth of a short run
    # Exit silently when the reader closes the pipe, as other command-line tools do.
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    for stream in (sys.stdout, sys.stderr):
        _never_fail_to_print(stream)
    status = run_program(program, dispatch, sys.argv[1:])
    if not output.finish():
        output.error(_OUTPUT_FAILED, program)
        status = status or ExitStatus.FAILURE
    sys.exit(status)


def run_program(program: str, dispatch: Dispatch, arguments: Sequence[str]) -> int:
    """Run a program and return its exit status. Every expected error is printed as a single line."""
    print_error = partial(output.error, program=program)
    words = with_json_mode(arguments)
    try:
        result = dispatch(words)
    except click.UsageError as error:
        line = _one_line(error.format_message())
        # A question is click's own suggestion ("Did you mean ...?"), which says what to try.
        print_error(line if line.endswith("?") else f"{line}; try: {_help_of(program, error)}")
        return ExitStatus.USAGE
    except click.ClickException as error:
        print_error(_one_line(error.format_message()))
        return ExitStatus.FAILURE
    except (click.Abort, KeyboardInterrupt):
        return INTERRUPTED
    except SynodError as error:
        print_error(str(error))
        return status_of(error)
    except OSError as error:  # not handled by the agent client or by the code that read a file
        reason = error.strerror or str(error)
        # Python 3.14 keeps the data of a failed write in the buffer, so the exit would report it again.
        if not output.finish() and not error.filename:
            reason = _OUTPUT_FAILED
        print_error(f"{error.filename}: {reason}" if error.filename else reason)
        return ExitStatus.FAILURE
    return result if isinstance(result, int) else ExitStatus.SUCCESS


def _help_of(program: str, error: click.UsageError) -> str:
    return f"{error.ctx.command_path if error.ctx is not None else program} --help"


def _one_line(text: str) -> str:
    """Put click's message on one line, without its full stop."""
    return " ".join(text.split()).rstrip(".")


def _never_fail_to_print(stream: Any) -> None:
    """Make the stream escape the characters that the locale cannot encode."""
    stream.reconfigure(errors="backslashreplace")
