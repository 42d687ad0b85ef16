# SPDX-License-Identifier: LGPL-2.1-or-later
"""Access to this machine: paths, files in /run, the journal and PID 1's notification socket.

Start reading at paths.py and runtime_files.py. systemd/ is the D-Bus client of PID 1.
This package only does I/O; the engine makes the decisions.
"""
