# SPDX-License-Identifier: LGPL-2.1-or-later
"""What all kinds of fuzz runs share: fault schedules, shrinking, histories and the command line.

Start reading at schedules.py. linearizability.py also checks histories that were recorded on real nodes.
"""
