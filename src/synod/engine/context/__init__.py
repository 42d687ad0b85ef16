# SPDX-License-Identifier: LGPL-2.1-or-later
"""State and services that all components of a node share. Start reading at view.py."""
