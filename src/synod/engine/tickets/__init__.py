# SPDX-License-Identifier: LGPL-2.1-or-later
"""Ends the units of a shared ticket before another site can get it (docs/safety.md, 3.13 to 3.15)."""
