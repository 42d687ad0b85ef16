# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent's input and output for the programs that use the API of org.synod1(5)."""
