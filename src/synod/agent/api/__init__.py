# SPDX-License-Identifier: LGPL-2.1-or-later
"""Serves the methods that synod.api.methods declares, with a module of handlers for each subject.

Start reading at dispatch.py. calls.py says how to write a handler, restricted.py guards the second socket,
and waiters.py serves the text lines of gates, awaits and holds.
"""
