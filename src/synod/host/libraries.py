# SPDX-License-Identifier: LGPL-2.1-or-later
"""Lets a daemon load only those modules of a large library that it uses."""

import sys
from importlib.util import find_spec, module_from_spec
from typing import Final

LARGE: Final = ("pystemd", "pyroute2")
"""Their ``__init__.py`` only imports the whole library, and lxml with it. That takes 12 MB."""


def load_by_module() -> None:
    """Register the LARGE packages without running their ``__init__.py``. Call this before importing them.

    The process must then import each name from the module that defines it, not from the package.
    """
    for name in LARGE:
        if name not in sys.modules and (spec := find_spec(name)) is not None:
            sys.modules[name] = module_from_spec(spec)
