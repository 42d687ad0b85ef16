# SPDX-License-Identifier: LGPL-2.1-or-later
"""The tests, as a package: they import shared modules by their full names. HACKING.md has the layout."""
