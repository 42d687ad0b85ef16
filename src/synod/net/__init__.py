# SPDX-License-Identifier: LGPL-2.1-or-later
"""The network layer between agents: TLS streams, encrypted datagrams, certificates and joining.

streams.py keeps a mutually authenticated TLS stream to each peer, and datagram.py carries gossip's packets,
which sealed.py encrypts. authority.py issues certificates, and join.py obtains the certificate of a new
node. channel.py carries joining and the other calls between nodes. Start reading at streams.py.
"""
