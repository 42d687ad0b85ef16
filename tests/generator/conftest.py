# SPDX-License-Identifier: LGPL-2.1-or-later
"""Loads the generator as a module. It cannot be imported, because it has no .py suffix and no package."""

import sys
from importlib.machinery import SourceFileLoader
from importlib.util import module_from_spec, spec_from_loader
from types import ModuleType

import pytest

from tests.paths import ROOT

GENERATOR = ROOT / "generators/synod-generator"


@pytest.fixture(scope="session")
def generator() -> ModuleType:
    loader = SourceFileLoader("synod_generator", str(GENERATOR))
    module = module_from_spec(spec_from_loader("synod_generator", loader))
    writes_bytecode, sys.dont_write_bytecode = sys.dont_write_bytecode, True
    try:
        loader.exec_module(module)
    finally:
        sys.dont_write_bytecode = writes_bytecode
    return module
