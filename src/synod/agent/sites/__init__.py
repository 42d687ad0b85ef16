# SPDX-License-Identifier: LGPL-2.1-or-later
"""The I/O between sites, synod-sites(7): the links between their leaders, calls, and joining."""
