# SPDX-License-Identifier: LGPL-2.1-or-later
# Corrections to the output of rst2man.

# Docutils of Debian 12 selects the font C for examples, and groff of Debian 13 warns that terminals lack it.
/^\.ft C$/s/C/R/

# Do not hyphenate keys, unit names and message IDs.
/^\.TH /a .nr HY 0\n.nh\n.ad l\n.ds AD l

# groff of Debian 12 divides even a terminal into pages, and garbles a table that crosses the end of one.
/^\.TS$/i .if n .ne 200
