# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs fence agents. Start reading at registry.py, whose FenceRegistry is the interface."""
