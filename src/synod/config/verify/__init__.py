# SPDX-License-Identifier: LGPL-2.1-or-later
"""The linter behind ``synodctl verify``, one module for each subject. Start reading at linter.py."""
