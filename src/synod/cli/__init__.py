# SPDX-License-Identifier: LGPL-2.1-or-later
"""synodctl, the command-line client of the agent.

Start reading at main.py, which registers the verbs and maps errors to exit statuses. verbs/ implements the
verbs, and common/ has the code that they share.

fencectl.py, exporter.py and kubernetes.py are further programs that share common/.
"""
