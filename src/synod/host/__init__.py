# SPDX-License-Identifier: LGPL-2.1-or-later
"""This machine: paths, files in /run, the journal, the notification socket."""
