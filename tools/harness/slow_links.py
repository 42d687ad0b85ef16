# SPDX-License-Identifier: LGPL-2.1-or-later
"""Delays the traffic between nodes of a lab: the bridge drops their frames, and relay.py forwards them."""

import contextlib
import json
import select
import subprocess
import sys
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from synod.lab import network
from synod.lab.cluster import Lab
from synod.lab.process import LabError
from synod.lab.state import namespace_file

Link = tuple[str, str]
"""One direction, as (source, target)."""

_REPLY_SEC: Final = 30.0


@dataclass(frozen=True)
class SlowLinks:
    """The links that a running relay carries."""

    links: tuple[Link, ...]
    relay: subprocess.Popen[bytes]

    def set_cuts(self, cuts: Collection[Link]) -> None:
        """Drop all frames on exactly these links. Raises LabError if the relay does not confirm that."""
        line = json.dumps([link for link in self.links if link not in cuts]) + "\n"
        with contextlib.suppress(BrokenPipeError):
            self.relay.stdin.write(line.encode())
        if not (select.select([self.relay.stdout], (), (), _REPLY_SEC)[0] and self.relay.stdout.read(1)):
            raise LabError("the relay that delays the lab's traffic does not answer")


@contextlib.contextmanager
def slow_links(lab: Lab, links: Iterable[Link], delay_sec: float, loss: float = 0.0) -> Iterator[SlowLinks]:
    """Delay each frame on these links for the time of a block, and drop it with the probability ``loss``.

    ``Lab.cut`` and ``Lab.heal`` must not be used in the block, because they replace the bridge's rules.
    """
    argv = (
        "nsenter",
        f"--net={namespace_file(lab.name, 'lan')}",
        sys.executable,
        "-I",
        str(Path(__file__).with_name("relay.py")),
        str(delay_sec),
        str(loss),
    )
    with subprocess.Popen(
        argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, start_new_session=True
    ) as relay:
        try:
            slow = SlowLinks(tuple(links), relay)
            slow.set_cuts(())
            network.apply_cuts(replace(lab.state, cuts=slow.links))
            yield slow
        finally:
            network.apply_cuts(lab.state)
            relay.kill()
