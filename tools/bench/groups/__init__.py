# SPDX-License-Identifier: LGPL-2.1-or-later
"""Process groups, compared with corosync's CPG."""
