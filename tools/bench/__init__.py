# SPDX-License-Identifier: LGPL-2.1-or-later
"""Benchmarks: each prints a table and, as its last line, one JSON object."""
