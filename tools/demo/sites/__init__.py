# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make demo-sites``: a ticket moves and fails over between two clusters."""
