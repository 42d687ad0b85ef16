# SPDX-License-Identifier: LGPL-2.1-or-later
"""Forwards frames between the ports of a lab's bridge, with a delay and random loss.

usage: relay.py DELAY_SEC LOSS

It runs in the bridge's network namespace. Each line of its input replaces the list of links, as JSON
``[[SOURCE, TARGET], ...]``, and is answered with an empty line. It exits at the end of its input. LOSS is a
probability. tc-netem(8) does the same, but not every kernel has it. harness.slow_links starts this program.
"""

import contextlib
import json
import random
import select
import socket
import sys
import time
from collections import deque

SOL_PACKET = 263
PACKET_VNET_HDR = 15
"""Passes a frame's offload state along. Frames from a veth device have no valid checksum; see packet(7)."""
PACKET_IGNORE_OUTGOING = 23
ETH_P_ALL = 3
FRAME_BYTES_MAX = 1 << 17
DESTINATION = slice(10, 16)
"""The destination's MAC address, which follows struct virtio_net_hdr."""


def open_ports() -> socket.socket:
    """Return a socket for all interfaces, including the new port that a node gets at each boot."""
    ports = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL))
    ports.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
    ports.setsockopt(SOL_PACKET, PACKET_IGNORE_OUTGOING, 1)
    return ports


def relay(delay_sec: float, loss: float, ports: socket.socket) -> None:
    """Copy each frame to the port of its destination, or to all linked ports if that is unknown."""
    queue: deque[tuple[float, str, bytes]] = deque()
    links: list[list[str]] = []
    port_of: dict[bytes, str] = {}
    while True:
        now = time.monotonic()
        while queue and queue[0][0] <= now:
            _, target, frame = queue.popleft()
            with contextlib.suppress(OSError):  # the node is off
                ports.sendto(frame, (target, 0))
        ready = select.select((ports, sys.stdin), (), (), queue[0][0] - now if queue else None)[0]
        if sys.stdin in ready:
            if not (line := sys.stdin.readline()):
                return
            links = json.loads(line)
            print(flush=True)
        if ports in ready:
            frame, (source, _, _, _, sender) = ports.recvfrom(FRAME_BYTES_MAX)
            for target in [far for near, far in links if near == source]:
                port_of[sender] = source
                if port_of.get(frame[DESTINATION], target) == target and random.random() >= loss:
                    queue.append((time.monotonic() + delay_sec, target, frame))


if __name__ == "__main__":
    relay(float(sys.argv[1]), float(sys.argv[2]), open_ports())
