# SPDX-License-Identifier: LGPL-2.1-or-later
"""A cluster as a site of the ticket registry (docs/safety.md, section 10).

clients.py and status.py work on every node. The other modules run on the cluster's leader; start reading
them at owner.py.
"""
