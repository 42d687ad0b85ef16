# SPDX-License-Identifier: LGPL-2.1-or-later
"""The write-ahead log and the snapshot files. Start reading at wal.py."""
