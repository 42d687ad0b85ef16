# SPDX-License-Identifier: LGPL-2.1-or-later
"""Forwards frames between the ports of a lab's bridge, with a delay and random loss.

usage: relay.py SECONDS DELAY_SEC LOSS PORT...

It runs in the bridge's network namespace while the bridge itself forwards nothing, and exits after SECONDS.
LOSS is a probability. tc-netem(8) does the same, but not every kernel has it.
"""

import random
import select
import socket
import sys
import time
from collections import deque

SOL_PACKET = 263
PACKET_VNET_HDR = 15
"""Passes a frame's offload state along. Frames from a veth device have no valid checksum; see packet(7)."""
ETH_P_ALL = 3
FRAME_BYTES_MAX = 1 << 17


def open_port(name: str) -> socket.socket:
    """Return a socket that receives and sends the frames of an interface."""
    port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL))
    port.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
    port.bind((name, 0))
    return port


def relay(seconds: float, delay_sec: float, loss: float, ports: list[socket.socket]) -> None:
    """Copy each frame to all other ports. The receivers discard frames that are not addressed to them."""
    queue: deque[tuple[float, socket.socket, bytes]] = deque()
    end = time.monotonic() + seconds
    while (now := time.monotonic()) < end:
        while queue and queue[0][0] <= now:
            _, source, frame = queue.popleft()
            for port in ports:
                if port is not source:
                    port.send(frame)
        for port in select.select(ports, (), (), (queue[0][0] if queue else end) - now)[0]:
            frame, (_, _, kind, _, _) = port.recvfrom(FRAME_BYTES_MAX)
            if kind != socket.PACKET_OUTGOING and random.random() >= loss:
                queue.append((time.monotonic() + delay_sec, port, frame))


if __name__ == "__main__":
    relay(*map(float, sys.argv[1:4]), [open_port(name) for name in sys.argv[4:]])
