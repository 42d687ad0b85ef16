# SPDX-License-Identifier: LGPL-2.1-or-later
"""I/O for the log backends: asyncio driver, writer thread, HTTP client for etcd."""
