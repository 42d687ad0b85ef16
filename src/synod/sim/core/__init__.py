# SPDX-License-Identifier: LGPL-2.1-or-later
"""The basis of every simulation: virtual clock, random numbers, fault schedules, histories, traces.

Start reading at clock.py. linearizability.py also checks histories that were recorded on real nodes.
"""
