# SPDX-License-Identifier: LGPL-2.1-or-later
"""Recorded fault runs on real nodes."""
