# SPDX-License-Identifier: LGPL-2.1-or-later
"""I/O for the log backends: the asyncio driver, the writer thread and the HTTP client for etcd.

The agent uses host.py, writer.py and etcd_gateway.py. ordered.py defines the log as a stand-alone asyncio
API, with its guarantees, and driver.py implements that API. Start reading at ordered.py.
"""
