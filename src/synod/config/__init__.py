# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parses configuration files into immutable values: unit annotations and synod.conf.

Start reading at load.py, which reads a unit's files, and annotation.py, which turns their [X-Synod] sections
into a UnitSpec. unit_tree.py tells which units have changed, settings.py reads synod.conf, and verify/ is
the linter.
"""
