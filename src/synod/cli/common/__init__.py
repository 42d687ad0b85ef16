# SPDX-License-Identifier: LGPL-2.1-or-later
"""Code that all verbs of synodctl share.

Start reading at options.py, whose ``Session`` connects a verb to the agent (client.py) and to the terminal
(output.py). names.py parses and completes arguments.
"""
