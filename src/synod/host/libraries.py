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


def stop_interning_paths() -> None:
    """Keep pathlib from interning each part of a path, as Python 3.14 does (CPython issue 119518).

    A daemon builds paths from the names of ever new template instances. Python 3.12 never frees an interned
    string. Other versions do, but rebuild their table of such strings, which costs the agent 3 MB. A module
    that has imported ``intern`` by name before this call keeps the real function.
    """
    if sys.version_info < (3, 14):
        sys.intern = str
