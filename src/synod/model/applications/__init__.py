# SPDX-License-Identifier: LGPL-2.1-or-later
"""The replicated state of applications, and the commands that change it (org.synod1(5)).

model/commands.py imports this package, so its modules import neither that module nor model/rows.py.
"""
