# SPDX-License-Identifier: LGPL-2.1-or-later
"""The D-Bus client of PID 1. Start reading at manager.py."""
