# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates each kind of constraint to keys of [X-Synod]."""
