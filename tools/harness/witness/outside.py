# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs a client program on the lab's network, outside the nodes, and reads the lines that it prints."""

import gzip
import subprocess
import sys
from pathlib import Path
from typing import Final, Self
from urllib.request import ProxyHandler, Request, build_opener

from pyroute2 import netns

from synod.lab.cluster import Lab
from synod.lab.state import OUTSIDE, namespace

_END_SEC: Final = 5.0
_FETCH_SEC: Final = 20.0


class Client:
    """A stand-alone Python program that runs until it is ended."""

    def __init__(self, lab: Lab, program: Path, *words: str, output: Path) -> None:
        """Start it; what it prints goes to ``output``."""
        with output.open("w", encoding="utf-8") as file:
            argv = (sys.executable, "-I", str(program), *words)
            self._process: subprocess.Popen[bytes] = lab.outside_popen(argv, stdout=file)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.end()

    def end(self) -> None:
        """End it; it may have ended, and may be ended again."""
        self._process.terminate()
        self._process.wait(timeout=_END_SEC)


def fetch(lab: Lab, url: str) -> str:
    """Return a page from the lab's network, compressed in transit if the server can. Raises OSError."""
    request = Request(url, headers={"Accept-Encoding": "gzip"})
    netns.pushns(namespace(lab.name, OUTSIDE))
    try:
        with build_opener(ProxyHandler({})).open(request, timeout=_FETCH_SEC) as reply:
            body: bytes = reply.read()
            return (gzip.decompress(body) if reply.headers["Content-Encoding"] == "gzip" else body).decode()
    finally:
        netns.popns()


def lines(output: Path) -> list[str]:
    """Return what a client has written so far; its last line may be half a line, which is left for later."""
    text = output.read_text(encoding="utf-8")
    return text[: text.rfind("\n") + 1].splitlines()
