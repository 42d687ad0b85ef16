# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates units written for fleet, CoreOS's cluster manager, to units with [X-Synod] sections.

Start reading at annotate.py.
"""
