# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fence devices (synod.fence(5)). Start reading at devices.py, whose FenceDevices is the interface."""
