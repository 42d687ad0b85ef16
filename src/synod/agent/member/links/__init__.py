# SPDX-License-Identifier: LGPL-2.1-or-later
"""The network links of this node: the state of its interfaces, and probes of the paths to its peers."""
