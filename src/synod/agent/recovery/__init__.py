# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl backup``, ``restore`` and ``recover``: their checks, and the files that they write.

stored_versions.py checks the versions of the stored files when the agent starts.
"""
