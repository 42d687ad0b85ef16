# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fault injection on real nodes, with a record of every run."""
