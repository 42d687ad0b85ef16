# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-failover``: the downtime of two units after their node dies, with Synod and Pacemaker."""
