# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-ordering``: what a dependency costs when it reaches another node, against systemd on one."""
