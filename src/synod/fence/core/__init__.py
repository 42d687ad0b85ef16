# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides which fence agent runs when, and what its answer proves (pure). Start reading at scheduler.py."""
