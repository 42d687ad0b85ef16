# SPDX-License-Identifier: LGPL-2.1-or-later
"""Requests a page twenty times a second, and prints the result of each request as a line of JSON.

``python3 http_client.py URL`` runs outside the nodes until it is terminated. It does not wait for earlier
replies, so that a slow reply cannot hide an outage.
"""

import http.client
import json
import sys
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

INTERVAL_SEC = 0.05
TIMEOUT_SEC = 0.9
"""Below the second after which TCP asks again: an answer belongs to the time at which it was asked for."""

# The environment may name a proxy, which the lab's network does not lead to.
_DIRECTLY = urllib.request.build_opener(urllib.request.ProxyHandler({}))
_THREADS = 2 * round(TIMEOUT_SEC / INTERVAL_SEC)
_OUTPUT = threading.Lock()


def fetch(url: str) -> dict[str, object]:
    """Ask once; the result has the times of request and answer in microseconds, and whether it was one."""
    usec = _clock()
    try:
        with _DIRECTLY.open(url, timeout=TIMEOUT_SEC) as response:
            response.read()
    except (OSError, http.client.HTTPException):
        return {"usec": usec, "end": _clock(), "ok": False}
    return {"usec": usec, "end": _clock(), "ok": True}


def main(url: str) -> None:
    """Fetch the page until the process is ended."""
    with ThreadPoolExecutor(_THREADS) as pool:
        due = time.monotonic()
        while True:
            pool.submit(_report, url)
            due = max(due + INTERVAL_SEC, time.monotonic())
            time.sleep(max(due - time.monotonic(), 0))


def _report(url: str) -> None:
    line = f"{json.dumps(fetch(url))}\n"
    with _OUTPUT:
        sys.stdout.write(line)
        sys.stdout.flush()


def _clock() -> int:
    return time.time_ns() // 1000


if __name__ == "__main__":
    main(sys.argv[1])
