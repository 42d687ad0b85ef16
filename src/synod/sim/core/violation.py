# SPDX-License-Identifier: LGPL-2.1-or-later
"""What ends a run."""


class ViolationError(AssertionError):
    """A law does not hold; the text begins with its name and a colon."""


class StuckError(AssertionError):
    """Something did not happen within the time allowed."""
