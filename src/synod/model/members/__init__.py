# SPDX-License-Identifier: LGPL-2.1-or-later
"""How nodes become members of the cluster, and the roles that they have."""
