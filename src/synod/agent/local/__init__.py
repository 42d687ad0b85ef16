# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent's I/O on its own machine: PID 1, control socket, watchdog, fence agents.

Start reading at unit_monitor.py, which observes PID 1, and jobs.py, which sends it jobs. annotations.py
reports the annotations to the engine, and unit_reader.py reads the files of units for it.
"""
