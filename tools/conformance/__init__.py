# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs the same units and events twice: on one node with [Unit], and over three with [X-Synod]."""
