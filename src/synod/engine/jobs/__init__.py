# SPDX-License-Identifier: LGPL-2.1-or-later
"""Turns systemctl and synodctl jobs into desired state, and replies to them."""
