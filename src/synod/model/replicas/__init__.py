# SPDX-License-Identifier: LGPL-2.1-or-later
"""What keeps the replicas of the state equal, also while the nodes run different versions."""
