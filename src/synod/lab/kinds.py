# SPDX-License-Identifier: LGPL-2.1-or-later
"""Selects the kind of machine of a lab."""

from synod.lab.container import Container
from synod.lab.kernel import Kernel
from synod.lab.machine import Machine
from synod.lab.state import LabState


def kind(*, has_kernels: bool) -> type[Machine]:
    """Return the class of the nodes of a lab."""
    return Kernel if has_kernels else Container


def machine_of(state: LabState, node: str) -> Machine:
    """Return a node of a lab."""
    return kind(has_kernels=state.has_kernels)(state, node)
