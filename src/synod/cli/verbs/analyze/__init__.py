# SPDX-License-Identifier: LGPL-2.1-or-later
"""The verbs of synod-analyze(7). Only ``commands`` and ``collection`` do I/O.

collection.py queries the agent. incident.py reads the history, spans.py the journals, and graph.py the
dependencies. timeline.py combines them, and picture.py draws the result with svg.py.
"""
