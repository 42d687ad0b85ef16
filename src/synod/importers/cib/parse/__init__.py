# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parses a CIB's configuration section: resources, constraints, rules, options."""
