# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-log``: how fast the ordered log is, and how long it stands still, here and with etcd."""
