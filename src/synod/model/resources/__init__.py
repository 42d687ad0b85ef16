# SPDX-License-Identifier: LGPL-2.1-or-later
"""The rules for the commands of OCF resources. applications/resources.py has the commands and the state."""
