# SPDX-License-Identifier: LGPL-2.1-or-later
"""Many ordinary operations on real nodes, after which no daemon may have grown."""
