# SPDX-License-Identifier: LGPL-2.1-or-later
"""The end of ``synodctl import``: simulates the written files and commands, and reports the differences.

The model is built from the texts that the user gets, so the check does not share a translation's mistakes.
"""

import re
import shlex
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from synod.base.errors import ConfigError, SynodError
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC
from synod.cli.verbs.simulate.directory import read_directory
from synod.config.settings import FILE_NAME
from synod.config.verify.stop import SHIPPED_TEMPLATES
from synod.early.unit_names import template_of
from synod.fence.config import SUFFIX
from synod.importers.comparison import Difference, Source, compare, describe
from synod.importers.result import Remark, Result
from synod.model.commands import Command, Desired, DrainNode, SetDesired, SetProperty, SetTicket, TicketVerb
from synod.model.rows import LEASE_USEC
from synod.sim.predict.model import ClusterModel
from synod.sim.predict.series import Scene, run_series

_UNITS: Final = "etc/systemd/system/"
_EACH_NODE: Final = "$(hostname -s)"
_SETTINGS: Final = f"[Cluster]\nLeaseSec={LEASE_USEC // USEC_PER_SEC}s\n"
"""The lease changes no placement, and every heartbeat until its expiry has to be simulated."""
_DELAYS: Final = re.compile(r"^FailbackDelaySec=.*$", re.MULTILINE)
"""This key only postpones a placement, and every heartbeat until then would have to be simulated."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Check:
    """What was simulated and found. After an error, the scenes end early."""

    scenes: list[Scene] = field(default_factory=list)
    differences: list[Difference] = field(default_factory=list)


def check(result: Result, source: Source, progress: Callable[[str], None] = lambda _: None) -> Check:
    """Add the differences to ``result.differs``. A simulation that is not possible counts as one."""
    found, (file, line) = Check(), source.position
    try:
        for scene in run_series(_model(result, source), list(map(NodeName, source.nodes))):
            progress(f"{scene.situation} is done")
            found.scenes.append(scene)
    except SynodError as error:
        what = f"the simulation {'has ended early' if found.scenes else 'is not possible'}"
        result.differs.append(Remark(file=file, line=line, what=what, hint=str(error)))
    found.differences.extend(compare(source, found.scenes))
    result.differs += describe(source, found.differences)
    result.normalize()
    return found


def _model(result: Result, source: Source) -> ClusterModel:
    """Return the cluster after the commands. Raises SynodError, for instance if verify finds an error."""
    if not source.nodes:
        raise ConfigError("the configuration has no nodes")
    nodes, attributes, requests = list(map(NodeName, source.nodes)), [], list[Command]()
    for words in (shlex.split(line, comments=True) for line in (*result.commands, *source.later_commands)):
        match [word for word in words if word != "--"]:
            case ["synodctl", "set-attribute", node, name, value]:
                attributes += [(one, name, value) for one in nodes if node in (one, _EACH_NODE)]
            case ["synodctl", *request]:
                requests += _requests(request, nodes[0])
            case _:
                pass
    witness = next(
        name for name in (f"witness{n or ''}" for n in range(len(nodes) + 1)) if name not in nodes
    )
    with TemporaryDirectory(prefix="synodctl-") as temporary:
        for name, text in _files(result):
            Path(temporary, name).parent.mkdir(exist_ok=True)
            Path(temporary, name).write_text(text, encoding="utf-8")
        witnesses = [NodeName(witness)] if source.has_witness else []
        try:
            return read_directory(Path(temporary), nodes, witnesses, attributes, requests)[0]
        except ConfigError as error:
            raise ConfigError(str(error).replace(f"{temporary}/", "")) from None


def _requests(words: list[str], here: NodeName) -> Iterator[Command]:
    """Yield the log entry for the arguments of synodctl."""
    match words:
        case ["start", unit, *along]:
            others = tuple(map(UnitName, along))
            yield SetDesired(unit=UnitName(unit), desired=Desired.STARTED, node=here, along=others)
        case ["drain", node]:
            yield DrainNode(node=NodeName(node), is_drained=True)
        case ["ticket", verb, name]:
            yield SetTicket(ticket=name, verb=TicketVerb(verb), at_usec=0)
        case ["set-property", assignment]:
            name, _, value = assignment.partition("=")
            yield SetProperty(name=name, value=value)
        case ["pause"]:
            pass  # it ends with the migration
        case _:
            raise ConfigError(f"the command 'synodctl {words[0]}' is not modelled")


def _files(result: Result) -> Iterator[tuple[str, str]]:
    """Yield the names and texts of the files for read_directory()."""
    yield FILE_NAME, _SETTINGS
    for path, text in result.files.items():
        if path.endswith(SUFFIX) and not path.startswith(_UNITS):
            yield Path(path).name, text
        elif path.startswith(_UNITS):
            name = path.removeprefix(_UNITS)
            yield name, _DELAYS.sub("", text)
            unit, is_dropin, _ = name.partition(".d/")
            is_written = _UNITS + unit in result.files
            if is_dropin and not is_written and template_of(unit) not in SHIPPED_TEMPLATES:
                yield unit, _packaged(unit)


def _packaged(unit: str) -> str:
    """Return a stand-in for the unit file of a package, which need not be installed on this machine."""
    return "[Service]\nExecStart=true\n" if unit.endswith(".service") else "[Unit]\n"
