# SPDX-License-Identifier: LGPL-2.1-or-later
"""One simulated machine: agent, PID 1, disk, network and watchdog. Start reading at machine.py."""
