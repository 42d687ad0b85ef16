# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make demo-migrate``: Synod adopts the running resources of a Pacemaker cluster."""
