# SPDX-License-Identifier: LGPL-2.1-or-later
"""The local API of the agent, as its server and all its clients see it.

Start reading at methods.py, which declares each method with its parameters, its reply and its access.
wire.py has the format of the lines. client.py is the blocking client, and async_client.py the other one.
"""
