# SPDX-License-Identifier: LGPL-2.1-or-later
"""The ordered log: a common protocol, two backends, the files on disk, and the asyncio runtime."""
