# SPDX-License-Identifier: LGPL-2.1-or-later
"""Draws the demo's timeline as SVG."""
