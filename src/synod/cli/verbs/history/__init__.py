# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl history`` and ``report`` (synod-history(7)), and ``logs``."""
