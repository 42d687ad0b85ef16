# SPDX-License-Identifier: LGPL-2.1-or-later
"""The interfaces of org.synod1(5)."""
