# SPDX-License-Identifier: LGPL-2.1-or-later
"""Independent evidence of what ran on the nodes: journals, timestamps, and clients outside the nodes."""
