# SPDX-License-Identifier: LGPL-2.1-or-later
"""A member that acknowledges what its disk was never asked to keep."""

import os

from faults.log.member import embedded, main

if __name__ == "__main__":
    os.fdatasync = lambda descriptor: None
    main(embedded)
