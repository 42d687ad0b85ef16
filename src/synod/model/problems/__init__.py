# SPDX-License-Identifier: LGPL-2.1-or-later
"""How the problems that the replicated state records end: alarms, and the failures of units."""
