# SPDX-License-Identifier: LGPL-2.1-or-later
"""This cluster as a site: connects the ticket registry of sites/ to its own tickets and units."""
