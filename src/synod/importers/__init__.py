# SPDX-License-Identifier: LGPL-2.1-or-later
"""Other cluster managers' configurations, translated to annotated units."""
