# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make faults-crowd``: everyday events while a thousand units run on three real nodes."""
