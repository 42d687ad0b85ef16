# SPDX-License-Identifier: LGPL-2.1-or-later
"""Pushes of unit files between sites: commands > publisher > receiver > review > message, tree."""
