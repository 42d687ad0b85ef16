# SPDX-License-Identifier: LGPL-2.1-or-later
"""The decisions of a node about the programs that use the API of org.synod1(5)."""
