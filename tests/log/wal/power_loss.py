# SPDX-License-Identifier: LGPL-2.1-or-later
"""Simulates a power loss after any system call, and generates the states in which it leaves a directory.

Data that was not synced may survive or not. That applies separately to the directory's entries and to the
contents of the files.
"""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

CALLS = ("write", "fsync", "fdatasync", "replace", "link", "unlink", "ftruncate")


class PowerCutError(BaseException):
    """The machine is gone: nothing catches this."""


class Power:
    """Watches the calls that concern one directory, and cuts the power after some of them."""

    def __init__(self, root: Path, patch: pytest.MonkeyPatch) -> None:
        self._root = root
        self._patch = patch
        self._left = 0
        self._files: dict[int, int] = {}
        """A descriptor of each file, so that its inode is not used again."""
        self._synced: dict[int, bytes] = {}
        self._names = self._meet()
        """What is in the directory for certain, by inode."""
        for inode, descriptor in self._files.items():
            self._synced[inode] = _content(descriptor)

    def run(self, action: Callable[[], object], calls: int) -> bool:
        """Do something; return whether the power was cut, which happens after so many calls."""
        self._left = calls
        with self._patched():
            try:
                action()
            except PowerCutError:
                return True
        return False

    def leave(self, where: Path) -> Iterator[Path]:
        """Yield directories with what may be left."""
        now = self._meet()
        for number, (names, is_written) in enumerate(
            (names, is_written) for names in (self._names, now) for is_written in (False, True)
        ):
            (where / str(number)).mkdir(parents=True)
            for name, inode in names.items():
                content = _content(self._files[inode]) if is_written else self._synced.get(inode, b"")
                (where / str(number) / name).write_bytes(content)
            yield where / str(number)

    def close(self) -> None:
        for descriptor in self._files.values():
            os.close(descriptor)

    def _meet(self) -> dict[str, int]:
        names = {path.name: path.stat().st_ino for path in self._root.iterdir()}
        for name, inode in names.items():
            if inode not in self._files:
                self._files[inode] = os.open(self._root / name, os.O_RDONLY)
        return names

    @contextmanager
    def _patched(self) -> Iterator[None]:
        with self._patch.context() as patch:
            for name in CALLS:
                patch.setattr(os, name, self._watched(name, getattr(os, name)))
            yield

    def _watched(self, name: str, call: Callable[..., Any]) -> Callable[..., Any]:
        def watched(*arguments: Any, **options: Any) -> Any:
            result = call(*arguments, **options)
            names = self._meet()
            if name in ("fsync", "fdatasync"):
                inode = os.fstat(arguments[0]).st_ino
                if inode == self._root.stat().st_ino:
                    self._names = names
                elif inode in self._files:
                    self._synced[inode] = _content(self._files[inode])
            self._left -= 1
            if self._left == 0:
                raise PowerCutError
            return result

        return watched


def _content(descriptor: int) -> bytes:
    return os.pread(descriptor, 1 << 24, 0)
