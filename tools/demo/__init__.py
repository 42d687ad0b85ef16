# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make demo``: shows Synod's guarantees live on three nodes, and checks each of them."""
