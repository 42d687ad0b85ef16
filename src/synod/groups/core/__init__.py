# SPDX-License-Identifier: LGPL-2.1-or-later
"""The protocol of the group daemons (pure)."""
