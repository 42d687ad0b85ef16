# SPDX-License-Identifier: LGPL-2.1-or-later
"""A deliberately broken log member that acknowledges writes without syncing them to disk."""

import os

from faults.log.member import embedded, main

if __name__ == "__main__":
    os.fdatasync = lambda descriptor: None
    main(embedded)
