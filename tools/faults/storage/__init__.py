# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make faults-storage``: the recipes of synod-storage(7) under faults. Start reading at trial.py."""
