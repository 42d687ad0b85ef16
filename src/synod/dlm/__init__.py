# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod-dlm.service: tells the kernel's distributed lock manager the members of its lockspaces.

It is an application of the cluster, and reaches it only through synod.client. See synod-dlm(8).
"""
