# SPDX-License-Identifier: LGPL-2.1-or-later
"""Handlers for the requests that arrive on the control socket. Start reading at handlers.py."""
