# SPDX-License-Identifier: LGPL-2.1-or-later
"""Remembers which devices have reported their nodes as on, so that their "off" can be believed.

An earlier "on" suffices, or a primary that has powered itself off could not be replaced.
A cluster has a stricter check, because it knows when a node runs (agent/local/fencer.py).
"""

import asyncio
import json
import logging
from pathlib import Path
from typing import Final

from synod.base.errors import NotConfiguredError, StorageError, UnknownVersionError
from synod.fence.core.protocol import Device
from synod.loop.tasks import spawn
from synod.net.files import map_of, read_json, write_file

_FILE_BYTES_MAX: Final = 8 << 20

_logger: Final = logging.getLogger(__name__)


class SeenOn:
    """The digest with which each device has last reported each node as on. A thread writes the file."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._digests: dict[str, str] = {}
        self._may_write = True
        try:
            self._digests = read_json(file, _FILE_BYTES_MAX, lambda value: map_of(str, value))
        except NotConfiguredError:
            pass
        except UnknownVersionError as error:
            self._may_write = False
            _logger.warning("Not saving which nodes were reported as on: %s", error)
        except (StorageError, ValueError) as error:
            _logger.warning("Cannot use %s; run 'fencectl verify' while the nodes are on: %s", file, error)
        self._saved = dict(self._digests)
        self._problem = ""
        self._writing = spawn(self._save())

    def lacks(self, device: Device) -> bool:
        """Return whether a device has yet to report its node as on with its present file."""
        return "status" in device.actions and self._digests.get(_key(device)) != device.digest

    def add(self, device: Device) -> None:
        """Record that a device has reported its node as on."""
        self._digests[_key(device)] = device.digest
        self.flush()

    def flush(self) -> asyncio.Task[None]:
        """Write what is not saved, also after an error. The task ends when that has succeeded or failed."""
        if self._writing.done() and self._saved != self._digests:
            self._writing = spawn(self._save())
        return self._writing

    async def _save(self) -> None:
        try:
            while self._may_write and self._saved != (digests := dict(self._digests)):
                await asyncio.to_thread(write_file, self._file, json.dumps(digests, indent=1).encode())
                self._saved, self._problem = digests, ""
        except StorageError as error:
            if str(error) != self._problem:
                _logger.warning("Cannot save which nodes were reported as on, retrying: %s", error)
            self._problem = str(error)


def _key(device: Device) -> str:
    return f"{device.name} {device.node}"
