# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl simulate`` (synod-simulate(7)): command > directory, running (the inputs), report."""
