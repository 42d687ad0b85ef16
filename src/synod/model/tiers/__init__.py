# SPDX-License-Identifier: LGPL-2.1-or-later
"""The replicated settings of a cluster with two tiers (synod-scale(7))."""
