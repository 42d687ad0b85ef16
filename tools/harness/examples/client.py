# SPDX-License-Identifier: LGPL-2.1-or-later
"""A client of PostgreSQL, MariaDB or Redis, which runs outside the nodes.

``client.py write URL KEY`` adds the numbers 1, 2, ... to the set KEY until it is terminated. It prints
``NUMBER CONNECTION BEGIN END`` for each acknowledged write, with times in microseconds of CLOCK_REALTIME.
Each error ends the connection, and no number is tried twice. ``client.py read URL KEY`` prints the set.
"""

import contextlib
import itertools
import sys
import time
from urllib.parse import urlsplit

import psycopg2
import pymysql
import redis

INTERVAL_SEC = 0.05
RETRY_SEC = 0.2
SILENCE_SEC = 1
"""After this time the client gives up on a server's machine. That limits the precision of an outage."""


class Postgresql:
    """A connection to a database with the table ``numbers (key text, number int)``."""

    def __init__(self, url: str) -> None:
        # There is no statement timeout, because PostgreSQL reports a cancelled commit as successful.
        connection = psycopg2.connect(
            url,
            sslmode="disable",
            connect_timeout=5,
            tcp_user_timeout=SILENCE_SEC * 1000,
            keepalives_idle=SILENCE_SEC,
            keepalives_interval=SILENCE_SEC,
        )
        connection.autocommit = True
        self._cursor = connection.cursor()
        self.close = connection.close

    def add(self, key: str, number: int) -> None:
        """Add a number to a set."""
        self._cursor.execute("INSERT INTO numbers VALUES (%s, %s)", (key, number))

    def read(self, key: str) -> list[int]:
        """Return the numbers of a set."""
        self._cursor.execute("SELECT number FROM numbers WHERE key = %s", (key,))
        return [number for (number,) in self._cursor]


class Mariadb:
    """A connection to a database with the same table as for PostgreSQL."""

    def __init__(self, url: str) -> None:
        parts = urlsplit(url)
        self._connection = pymysql.connect(
            host=parts.hostname,
            user=parts.username,
            password=parts.password,
            database=parts.path.lstrip("/"),
            connect_timeout=SILENCE_SEC,
            read_timeout=5 * SILENCE_SEC,
            autocommit=True,
        )
        self._cursor = self._connection.cursor()
        self.close = self._connection.close

    def add(self, key: str, number: int) -> None:
        """Add a number to a set."""
        self._cursor.execute("INSERT INTO numbers VALUES (%s, %s)", (key, number))

    def read(self, key: str) -> list[int]:
        """Return the numbers of a set."""
        self._cursor.execute("SELECT number FROM numbers WHERE `key` = %s", (key,))
        return [number for (number,) in self._cursor]


class Redis:
    """A connection to Redis."""

    def __init__(self, url: str) -> None:
        self._server = redis.Redis.from_url(url, socket_timeout=SILENCE_SEC)
        self.close = self._server.connection_pool.disconnect

    def add(self, key: str, number: int) -> None:
        """Add a number to a set."""
        self._server.sadd(key, number)

    def read(self, key: str) -> list[int]:
        """Return the numbers of a set."""
        return list(map(int, self._server.smembers(key)))


def main(verb: str, url: str, key: str) -> None:
    """Run a command of the module's docstring."""
    connect = {"redis": Redis, "mysql": Mariadb}.get(url.partition(":")[0], Postgresql)
    if verb == "read":
        print(*connect(url).read(key))
        return
    numbers = itertools.count(1)
    errors = (psycopg2.Error, pymysql.Error, redis.RedisError)
    for connection in itertools.count():
        with contextlib.suppress(*errors), contextlib.closing(connect(url)) as db:
            for number in numbers:
                begin = time.time_ns() // 1000
                db.add(key, number)
                print(number, connection, begin, time.time_ns() // 1000, flush=True)
                time.sleep(INTERVAL_SEC)
        time.sleep(RETRY_SEC)


if __name__ == "__main__":
    main(*sys.argv[1:])
