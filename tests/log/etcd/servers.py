# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs Debian's etcd-server on loopback, with one or several members, and with or without TLS."""

import contextlib
import http.client
import itertools
import json
import os
import random
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from synod.base.ids import NodeName
from synod.log.runtime.etcd_gateway import Endpoint
from synod.net.authority import Authority, create_authority, create_key, create_request, issue

LOOPBACK = "127.0.0.1"
START_SEC = 20.0
PORTS = range(20_000, 32_768)
"""Below those that the kernel hands out: nobody gets a member's port while that member is down."""


class Certificates:
    """Files for etcd, and for a client that etcd lets in."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        authority = create_authority("etcd")
        self.authority = self._write("ca.pem", authority.certificate_pem)
        self.server = self._issue(authority, "server")
        self.client = self._issue(authority, "client")

    def _write(self, name: str, data: bytes) -> Path:
        path = self.directory / name
        path.write_bytes(data)
        return path

    def _issue(self, authority: Authority, name: str) -> tuple[Path, Path]:
        key = create_key()
        certificate = issue(authority, NodeName(name), create_request(NodeName(name), key), [LOOPBACK])
        return self._write(f"{name}.pem", certificate), self._write(f"{name}.key", key)


class Servers:
    """A cluster of etcd."""

    def __init__(self, directory: Path, count: int, certificates: Certificates | None = None) -> None:
        self.directory = directory
        self.certificates = certificates
        ports = _free_ports()
        self.endpoints = [Endpoint(LOOPBACK, next(ports)) for _ in range(count)]
        self._peers = [f"http://{LOOPBACK}:{next(ports)}" for _ in range(count)]
        self._processes: list[subprocess.Popen[bytes] | None] = [None] * count

    def start(self, number: int) -> None:
        """Start a member, for the first time or again."""
        scheme, options = "http", []
        if self.certificates is not None:
            certificate, key = self.certificates.server
            scheme = "https"
            options = [
                f"--cert-file={certificate}",
                f"--key-file={key}",
                "--client-cert-auth",
                f"--trusted-ca-file={self.certificates.authority}",
            ]
        url, peer = f"{scheme}://{LOOPBACK}:{self.endpoints[number].port}", self._peers[number]
        members = ",".join(f"m{index}={each}" for index, each in enumerate(self._peers))
        options += [
            f"--name=m{number}",
            f"--data-dir={self.directory / f'm{number}'}",
            "--log-level=warn",
            f"--listen-client-urls={url}",
            f"--advertise-client-urls={url}",
            f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}",
            f"--initial-cluster={members}",
        ]
        with (self.directory / f"m{number}.log").open("ab") as log:
            self._processes[number] = subprocess.Popen(["etcd", *options], stdout=log, stderr=log)

    def kill(self, number: int) -> None:
        """End a member without a word."""
        process = self._processes[number]
        if process is not None:
            process.kill()
            process.wait()
            self._processes[number] = None

    def wait(self) -> None:
        """Wait until every member that runs listens."""
        deadline = time.monotonic() + START_SEC
        for endpoint, process in zip(self.endpoints, self._processes, strict=True):
            while process is not None:
                with contextlib.suppress(OSError), socket.create_connection(endpoint, timeout=1):
                    break
                assert time.monotonic() < deadline, self.log()
                time.sleep(0.02)

    def ask(self, path: str, question: dict[str, Any]) -> dict[str, Any]:
        """Ask the first member that runs, in clear, as anybody might, and return its answer."""
        return next(self._answers(path, question))

    def watch(self, question: dict[str, Any], count: int) -> list[Any]:
        """Return the first events that a watch is told."""
        events = (event for answer in self._answers("watch", question) for event in answer.get("events", []))
        return list(itertools.islice(events, count))

    def _answers(self, path: str, question: dict[str, Any]) -> Iterator[dict[str, Any]]:
        running = (end for end, one in zip(self.endpoints, self._processes, strict=True) if one is not None)
        connection = http.client.HTTPConnection(*next(running), timeout=START_SEC)
        with contextlib.closing(connection):
            connection.request("POST", f"/v3/{path}", json.dumps(question))
            for line in connection.getresponse():
                answer = json.loads(line)
                yield answer.get("result", answer)

    def log(self) -> str:
        return "\n".join(path.read_text()[-2000:] for path in sorted(self.directory.glob("*.log")))


@contextlib.contextmanager
def running(directory: Path, count: int, certificates: Certificates | None = None) -> Iterator[Servers]:
    """Have a cluster for the time of a block."""
    servers = Servers(directory, count, certificates)
    try:
        for number in range(count):
            servers.start(number)
        servers.wait()
        yield servers
    finally:
        for number in range(count):
            servers.kill(number)


def _free_ports() -> Iterator[int]:
    """Yield ports that nobody has now, none twice.

    Each worker of pytest-xdist has its own share, because the port of a killed server looks free.
    """
    workers = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
    share = PORTS[int(os.environ.get("PYTEST_XDIST_WORKER", "0").removeprefix("gw")) % workers :: workers]
    for port in random.SystemRandom().sample(share, len(share)):
        with socket.socket() as probe:
            try:
                probe.bind((LOOPBACK, port))
            except OSError:
                continue
        yield port
