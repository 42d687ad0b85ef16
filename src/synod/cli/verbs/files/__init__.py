# SPDX-License-Identifier: LGPL-2.1-or-later
"""The verbs that read or install configuration files. Start reading at plan.py and apply.py."""
