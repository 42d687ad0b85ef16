# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl import``: its command line, the simulation of its result, and its output."""
