# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod-bus.service: serves org.synod1(5) without privileges, in a process that no lease depends on.

``main.INTERFACES`` lists the interfaces, and HACKING.md says how to add one.
"""
