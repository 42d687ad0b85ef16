# SPDX-License-Identifier: LGPL-2.1-or-later
"""The write-ahead log and the snapshot files, which keep a node's log across a crash.

Start reading at wal.py. frames.py and snapshots.py define the file formats, replay.py recovers a log, and
inspect.py reads it for synodctl.
"""
