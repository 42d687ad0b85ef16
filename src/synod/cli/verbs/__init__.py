# SPDX-License-Identifier: LGPL-2.1-or-later
"""The verbs of synodctl, one module for each subject. Start reading at unit.py and cluster.py."""
