# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reconciles local units with grants and desired state. Start reading at exclusive.py."""
