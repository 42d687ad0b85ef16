# SPDX-License-Identifier: LGPL-2.1-or-later
"""Verbs that use the API for applications."""
