# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make faults-crowd``: what happens every day, while a thousand units run on three real nodes."""
