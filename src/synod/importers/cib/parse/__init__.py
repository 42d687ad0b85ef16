# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parses a CIB's configuration section: nodes, resources, constraints, rules and options.

Start reading at resources.py. document.py is the XML parser.
"""
