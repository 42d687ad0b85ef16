# SPDX-License-Identifier: LGPL-2.1-or-later
"""The local API of the agent, as its server and all its clients see it."""
