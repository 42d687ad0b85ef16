# SPDX-License-Identifier: LGPL-2.1-or-later
"""The node as a cluster member: log adapter, peers, leader tasks, departure."""
