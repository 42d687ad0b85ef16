# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs the recipes of examples/ on lab nodes, and writes to their databases."""
