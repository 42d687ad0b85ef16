# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent's I/O on its own machine: PID 1, control socket, watchdog, fence agents."""
