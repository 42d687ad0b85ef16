# SPDX-License-Identifier: LGPL-2.1-or-later
"""Verbs that show the problems of a cluster, and verbs that clear their records."""
