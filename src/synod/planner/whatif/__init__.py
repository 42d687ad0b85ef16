# SPDX-License-Identifier: LGPL-2.1-or-later
"""Trials on a copy of the state, for ``synodctl why`` and ``synodctl plan``."""
