# SPDX-License-Identifier: LGPL-2.1-or-later
"""The client of the agent's socket for programs that cannot afford to import synod.api.

api/wire.py describes the lines, and api/methods.py the methods. tests/early/test_agent_call.py checks the
requests against both. json is imported on demand, because most runs of these programs do not need it.
"""

from _socket import AF_UNIX, SOCK_STREAM, socket

from synod.early.paths import AGENT_SOCKET, root_directory

LINE_BYTES_MAX = 16 << 20
"""More than a HealthCheck= that fills a whole unit file takes in JSON."""
_READ_BYTES = 1 << 16


class Connection:
    """A request that has been sent, and the lines of its reply."""

    def __init__(self, request: bytes, timeout_sec: float | None, path: str = "") -> None:
        """Connect and send. The timeout is for each system call; 0 never blocks. Raises OSError."""
        self._socket, self._partial_line = socket(AF_UNIX, SOCK_STREAM), b""
        try:
            self._socket.settimeout(timeout_sec)
            self._socket.connect(path or f"{root_directory()}/{AGENT_SOCKET}")
            self._socket.sendall(request)
        except OSError:
            self.close()
            raise

    def __enter__(self) -> "Connection":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def fileno(self) -> int:
        """Return the descriptor that becomes readable when receive() has work."""
        return self._socket.fileno()

    def close(self) -> None:
        """Disconnect."""
        self._socket.close()

    def receive(self, line_bytes_max: int = LINE_BYTES_MAX) -> list[bytes]:
        """Read once, and return the lines that this completes, without their newlines.

        Raises OSError, also at the end of the stream and for a line that is too long.
        """
        data = self._socket.recv(min(_READ_BYTES, line_bytes_max))
        *lines, self._partial_line = (self._partial_line + data).split(b"\n")
        if not data or len(self._partial_line) > line_bytes_max:
            raise OSError("the agent has sent no complete line")
        return lines


def encode_request(method: str, params: dict[str, object]) -> bytes:
    """Return the line of a request."""
    import json

    return json.dumps({"method": method, "params": params}).encode() + b"\n"


def call(method: str, params: dict[str, object], timeout_sec: float, path: str = "") -> tuple[bool, object]:
    """Return whether the agent has replied with success, and the reply's data.

    Without a reply the result is (False, None), and it is unknown whether the agent has acted.
    """
    import json

    try:
        with Connection(encode_request(method, params), timeout_sec, path) as agent:
            while True:
                for message in map(json.loads, agent.receive()):
                    if isinstance(message, dict) and "exit" in message:
                        return message["exit"] == 0, message.get("data")
    except (OSError, ValueError):
        return False, None


def report_failed_check(unit: str, reason: str, timeout_sec: float, path: str = "") -> None:
    """Have the agent recover a unit. The report may be lost, so repeat it while the problem lasts."""
    call("health-check-failed", {"unit": unit, "reason": reason}, timeout_sec, path)
