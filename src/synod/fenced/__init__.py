# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod-fenced(8), the client of its socket, and the separate process that serves org.synod1.Fence(5)."""
