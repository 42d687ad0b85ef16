# SPDX-License-Identifier: LGPL-2.1-or-later
"""The engine's interface: events, effects, peer messages, local requests, and their codec."""
