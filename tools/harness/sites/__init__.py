# SPDX-License-Identifier: LGPL-2.1-or-later
"""Two sites and an arbitrator in one lab, for ``make demo-sites`` and ``make bench-sites``."""
