# SPDX-License-Identifier: LGPL-2.1-or-later
"""Short outages, pauses and hung agents on real nodes with the default settings, which must stop nothing."""
