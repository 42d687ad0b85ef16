# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-scale``: the cost per node and the detection of failures in a large cluster."""
