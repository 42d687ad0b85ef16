# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs fence agents. registry.FenceRegistry is the interface."""
