# SPDX-License-Identifier: LGPL-2.1-or-later
"""Replays a CIB's status section: which resource runs where, and what has failed."""
