# SPDX-License-Identifier: LGPL-2.1-or-later
"""The log backend that lets an existing etcd order the entries (pure). Start reading at machine.py."""
