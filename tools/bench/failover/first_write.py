# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tries to insert a row into PostgreSQL's table ``writes`` until that succeeds, and prints the time.

``python3 first_write.py ADDRESS`` runs outside the nodes. The time is in microseconds of CLOCK_REALTIME.
"""

import contextlib
import socket
import sys
import time

import psycopg2

PORT = 5432
RETRY_SEC = 0.01


def main(address: str) -> None:
    """Write once; the caller limits the wait."""
    while True:
        with contextlib.suppress(OSError, psycopg2.Error):
            # libpq would wait for TCP to repeat a lost SYN, which rounds the result up to whole seconds.
            socket.create_connection((address, PORT), timeout=RETRY_SEC).close()
            connection = psycopg2.connect(host=address, port=PORT, user="postgres", sslmode="disable")
            connection.cursor().execute("INSERT INTO writes DEFAULT VALUES")
            connection.commit()
            print(time.time_ns() // 1000)
            return
        time.sleep(RETRY_SEC)


if __name__ == "__main__":
    main(sys.argv[1])
