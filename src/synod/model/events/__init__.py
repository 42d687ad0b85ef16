# SPDX-License-Identifier: LGPL-2.1-or-later
"""The events that applications and hooks receive (synod-events(7)). They are derived, not stored."""
