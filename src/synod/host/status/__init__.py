# SPDX-License-Identifier: LGPL-2.1-or-later
"""Interprets the status that the agent reports, for synodctl and for org.synod1(5)."""
