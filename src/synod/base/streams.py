# SPDX-License-Identifier: LGPL-2.1-or-later
"""The kinds of stream between two agents (synod-scale(7)). Two nodes have at most one stream."""

from enum import Enum


class StreamKind(Enum):
    """What the peer of a stream is to this node. The kind does not change while the stream lasts."""

    MESH = "mesh"
    """An equal peer. Either node may have asked for the stream."""
    PARENT = "parent"
    """This node has opened the stream, to use the peer as its parent."""
    CHILD = "child"
    """The peer has opened the stream, to use this node as its parent."""
