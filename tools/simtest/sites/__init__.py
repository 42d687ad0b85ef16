# SPDX-License-Identifier: LGPL-2.1-or-later
"""Several simulated clusters that share tickets (synod-sites(7)). Start reading at world.py."""
