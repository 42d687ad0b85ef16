# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-sites``: tickets under faults, compared with booth."""
