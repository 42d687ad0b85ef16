# SPDX-License-Identifier: LGPL-2.1-or-later
"""Pacemaker's cluster information base (CIB). Start reading at load.py."""
