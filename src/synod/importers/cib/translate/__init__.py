# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates a parsed CIB to drop-ins and synodctl commands. Start reading at annotate.py."""
