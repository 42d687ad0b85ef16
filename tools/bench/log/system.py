# SPDX-License-Identifier: LGPL-2.1-or-later
"""The base class of the compared logs: three hosts, each with a program that proposes entries."""

import json
import os
import select
import subprocess
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Sequence
from itertools import pairwise
from typing import IO, Any, ClassVar, Final

from bench.log.hosts import Hosts
from harness.cluster import NODES
from harness.witness import silence
from synod.base.errors import SynodError, TimedOutError
from synod.base.ids import NodeName
from synod.lab.process import wait_until
from synod.net.authority import create_authority, create_key, create_request, issue
from synod.net.keys import TlsIdentity, save_identity

_WHOLE_SEC: Final = 30.0
_WATCH_SEC: Final = 5.0
_CUT_AFTER_SEC: Final = 1.0
_BUSY_SEC: Final = 10.0
_LOOPS: Final = 2
"""Of each machine: as many as there are processors where this is usually run."""
_SETTLE_SEC: Final = 0.5
_ANSWER_SEC: Final = 60.0
"""More than any request takes."""


class System(ABC):
    """One system, from start() until its hosts are removed."""

    name: ClassVar[str]
    """As in the table."""
    driven: ClassVar[str]
    """How its proposers reach it, for people."""

    def __init__(self, hosts: Hosts) -> None:
        """Give each machine an identity: key and certificate of one authority."""
        self.hosts = hosts
        self._proposers: dict[str, subprocess.Popen[str]] = {}
        authority = create_authority("bench")
        for node in NODES:
            key, name = create_key(), NodeName(node)
            certificate = issue(authority, name, create_request(name, key), [hosts.address(node)])
            save_identity(
                hosts.disk(node) / "tls",
                TlsIdentity(
                    authority_pem=authority.certificate_pem, certificate_pem=certificate, key_pem=key
                ),
            )
            (hosts.disk(node) / "certificate.pem").write_bytes(certificate)

    def start(self) -> None:
        """Start everything, and wait until there is a leader."""
        for node in NODES:
            self.start_node(node)
        self.wait_whole()

    @abstractmethod
    def start_node(self, node: str) -> None:
        """Start what runs on one machine, also after its power was cut."""

    @abstractmethod
    def leader(self) -> str:
        """Return the leader, empty if the machines do not agree on one."""

    def load(self, proposers: int, seconds: float) -> dict[str, float]:
        """Let proposers write on the leader's machine; see workload.load."""
        answer: dict[str, float] = self.request(self.leader(), f"load {proposers} {seconds}")
        return answer

    def gap(self) -> float:
        """Cut the leader's power; return for how long another machine could write nothing. Repairs it."""
        leader = self.leader()
        survivor = next(node for node in NODES if node != leader)
        self._send(survivor, f"watch {_WATCH_SEC}")
        time.sleep(_CUT_AFTER_SEC)
        begin = time.monotonic()
        self.hosts.cut_power(leader)
        self._proposers.pop(leader).wait()
        successes = [int(1e6 * moment) for moment in self._receive(survivor)]
        found = silence.longest(successes, int(1e6 * begin))
        if found is None:
            raise SynodError(f"{self.name}: nothing could be written for {_WATCH_SEC:g} s")
        self.hosts.plug(leader)
        self.start_node(leader)
        self.wait_whole()
        return found.seconds

    def pause(self) -> float:
        """Keep all processors busy; return the longest time in which nothing could be written."""
        leader = self.leader()
        loops = [
            self.hosts.run(node, (sys.executable, "-c", "while True: pass"))
            for node in NODES
            for _ in range(_LOOPS)
        ]
        try:
            successes = self.request(leader, f"watch {_BUSY_SEC}")
        finally:
            for loop in loops:
                loop.kill()
                loop.wait()
        if self.leader() != leader:
            print(f"{self.name}: another leader was elected while all processors were busy", flush=True)
            self.wait_whole()
        return max((later - earlier for earlier, later in pairwise(successes)), default=_BUSY_SEC)

    def wait_whole(self) -> None:
        """Wait until the machines agree on a leader, and give them a moment to catch up."""
        if not wait_until(lambda: bool(self.leader()), timeout=_WHOLE_SEC, poll=0.1):
            raise TimedOutError(f"{self.name}: no leader within {_WHOLE_SEC:g} s")
        time.sleep(_SETTLE_SEC)

    # Proposers

    def start_proposer(self, node: str, module: str, *words: str, stderr: IO[bytes] | None = None) -> None:
        """Start the program that serves requests on a host, with the module path of this process."""
        environment = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
        self._proposers[node] = self.hosts.run(
            node,
            (sys.executable, "-B", "-m", module, str(self.hosts.disk(node)), *words),
            env=environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=stderr,
            text=True,
        )

    def request(self, node: str, words: str) -> Any:
        """Send a request to a proposer, and return its reply."""
        self._send(node, words)
        return self._receive(node)

    def _send(self, node: str, words: str) -> None:
        proposer = self._proposers[node]
        assert proposer.stdin is not None
        proposer.stdin.write(f"{words}\n")
        proposer.stdin.flush()

    def _receive(self, node: str) -> Any:
        proposer = self._proposers[node]
        assert proposer.stdout is not None
        # There is one line for each request, so none waits in the buffer.
        if not select.select([proposer.stdout], [], [], _ANSWER_SEC)[0]:
            raise TimedOutError(f"{self.name}: the proposer on {node} does not answer")
        line = proposer.stdout.readline()
        if not line:
            raise SynodError(f"{self.name}: the proposer on {node} has ended{self.log_tail(node)}")
        return json.loads(line)

    def log_tail(self, node: str) -> str:
        """Return the end of the error message for a proposer that has exited."""
        del node
        return ", see above"


def agreed(names: Sequence[str]) -> str:
    """Return the name that all say, nothing if they do not."""
    return names[0] if len(set(names)) == 1 else ""
