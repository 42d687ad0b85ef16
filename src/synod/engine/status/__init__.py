# SPDX-License-Identifier: LGPL-2.1-or-later
"""The replies to queries. These modules read a node and change nothing; start at cluster.py."""
