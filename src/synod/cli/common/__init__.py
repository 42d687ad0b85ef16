# SPDX-License-Identifier: LGPL-2.1-or-later
"""Code that all verbs of synodctl share: agent client, argument parsing, options, output."""
