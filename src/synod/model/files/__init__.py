# SPDX-License-Identifier: LGPL-2.1-or-later
"""The unit files that the cluster distributes to its nodes. Start reading at store.py."""
