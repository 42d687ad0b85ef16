# SPDX-License-Identifier: LGPL-2.1-or-later
"""The parts of a stream (net/streams.py): a connection on each link, with its dialer and its heartbeats.

Link N between two nodes is the network path between the Nth address of each.
"""
