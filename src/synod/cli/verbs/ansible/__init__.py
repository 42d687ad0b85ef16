# SPDX-License-Identifier: LGPL-2.1-or-later
"""The verbs that Ansible calls."""
