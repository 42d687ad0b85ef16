# SPDX-License-Identifier: LGPL-2.1-or-later
"""The verbs of synod-analyze(7). Only ``commands`` and ``collection`` do I/O."""
