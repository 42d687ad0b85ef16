# SPDX-License-Identifier: LGPL-2.1-or-later
"""The health check of the demo's web service: any HTTP response counts, so the database is not needed."""

import socket
import sys

with socket.create_connection(("127.0.0.1", 8080)) as web, web.makefile("rb") as response:
    web.sendall(b"HEAD / HTTP/1.0\r\n\r\n")
    sys.exit(not response.read().startswith(b"HTTP/"))
