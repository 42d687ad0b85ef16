# SPDX-License-Identifier: LGPL-2.1-or-later
"""Proof that a lost node runs nothing: lease, watchdog, failure detector, fence requests."""
