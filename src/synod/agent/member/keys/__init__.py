# SPDX-License-Identifier: LGPL-2.1-or-later
"""The gossip key: ``rotation`` decides (pure), and ``service`` connects it to the streams and the disk."""
