# SPDX-License-Identifier: LGPL-2.1-or-later
"""Dependencies across nodes: readiness, start checks, stop barriers, mirror targets."""
