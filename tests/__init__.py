# SPDX-License-Identifier: LGPL-2.1-or-later
"""The test suite. HACKING.md describes its layout.

It is a package so that tests can import shared modules by their full names.
"""
