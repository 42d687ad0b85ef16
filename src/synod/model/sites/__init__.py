# SPDX-License-Identifier: LGPL-2.1-or-later
"""Sites: the ticket registry that several clusters share."""
