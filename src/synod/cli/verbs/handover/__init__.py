# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl handover``: adopts the resources that Pacemaker runs; see synod-from-pacemaker(7)."""
