# SPDX-License-Identifier: LGPL-2.1-or-later
"""What has happened in the cluster: its history, and its nodes' journals and reports (synod-history(7))."""
