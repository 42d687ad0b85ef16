# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fence devices (synod.fence(5)). Start reading at devices.py, whose FenceDevices is the interface.

config.py parses the file of a device, and rules.py and registry.py decide which devices are accepted.
agent.py runs a fence agent, and core/ decides about levels and delays. delays.py checks those of two nodes.
disk/ has two agents of our own.
"""
