# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod-drbd(8): tells the cluster which copies of a DRBD resource have all acknowledged writes.

Start reading at state.py, which decides what a state of DRBD proves. tools.py runs DRBD's programs, and
main.py has the handlers. model/copies.py applies the marks, and docs/safety.md, 4.17, explains the protocol.
"""
