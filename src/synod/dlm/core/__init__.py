# SPDX-License-Identifier: LGPL-2.1-or-later
"""The state machine of synod-dlm.service. It does no I/O; docs/decisions/dlm.md has the argument."""
