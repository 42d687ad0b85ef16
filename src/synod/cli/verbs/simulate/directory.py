# SPDX-License-Identifier: LGPL-2.1-or-later
"""Builds the model of a cluster from a directory of unit files. It runs no program and needs no root.

The files are copied into a temporary root with Synod's templates. So the rules for drop-ins and the checks
are those of a node, and the units and settings of this machine have no influence.
"""

import stat
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from synod.base.errors import ConfigError, UsageError
from synod.base.ids import NodeName, UnitName, is_node_name, is_unit_name
from synod.config.data import data_settings
from synod.config.dropins import scan
from synod.config.finding import Severity
from synod.config.load import LoadedUnit
from synod.config.schema import ETCD, Settings
from synod.config.settings import FILE_NAME, load_host, load_settings
from synod.config.specifiers import Host
from synod.config.verify.linter import load_all, verify
from synod.config.verify.stop import SHIPPED_TEMPLATES
from synod.config.verify.view import SAMPLE_INSTANCE
from synod.early.mount_table import is_within
from synod.early.unit_names import UNIT_TYPES, split_name
from synod.early.unit_syntax import FILE_BYTES_MAX
from synod.fence.config import SUFFIX, FenceDevice, parse_device
from synod.model.attributes import NAME
from synod.model.commands import Command, NodeState, RequestedRole
from synod.model.data import may_bind
from synod.model.data_reports import Data
from synod.model.files.names import is_quadlet, stem_of
from synod.model.ocf_rules import score_attribute
from synod.model.rows import NodeRow
from synod.model.spec import UnitSpec
from synod.model.unit_state import may_have_disk
from synod.sim.predict.model import PROMOTION_SCORE, ClusterModel, new_cluster

NODES_MIN: Final = 3
"""The default size: the smallest cluster that keeps its quorum without a fence device."""
TEMPLATES: Final = Path(__file__).with_name("templates")
"""The shipped templates. In the source tree these are links to units/, so that a wheel gets copies."""


def read_directory(
    directory: Path,
    nodes: Sequence[NodeName],
    witnesses: Sequence[NodeName],
    attributes: Sequence[tuple[NodeName, str, str]],
    requests: Sequence[Command] | None = None,
) -> tuple[ClusterModel, list[str]]:
    """Return a cluster whose nodes all have these files, and sentences about what was assumed.

    Without ``nodes``, the cluster has the nodes that the files name. ``attributes`` are (node, key, value).
    ``requests`` are as for new_cluster(). Raises ConfigError with the first error in a file, and UsageError.
    """
    units, settings = _load(directory)
    specs = [unit.annotation.spec for unit in units if unit.annotation and unit.annotation.spec]
    if not specs:
        raise ConfigError(f"{directory}: no unit has an [X-Synod] section; see synod-unit(5)")
    devices = [parse_device(path, _read(path)) for path in sorted(directory.glob(f"*{SUFFIX}"))]
    names = sorted({*nodes, *witnesses} if nodes else _default_nodes(specs, devices, witnesses))
    if set(names) == set(witnesses):
        raise UsageError("all nodes are witnesses, which run no units; name the other nodes with --nodes")
    fenced = [name for name in names if any(device.covers(name) for device in devices)]
    rows = {
        name: NodeRow(
            name=name,
            address=name,
            port=settings.port,
            fingerprint=name,
            state=NodeState.ONLINE,
            role=RequestedRole.WITNESS if name in witnesses else RequestedRole.AUTOMATIC,
            has_watchdog=True,
            lease_usec=settings.lease_usec,
            fences=tuple(other for other in fenced if other != name),
            attributes=dict(_promotion_attributes(specs)),
        )
        for name in names
    }
    for name, key, value in attributes:
        if name not in rows:
            raise UsageError(f"--attribute: '{name}' is not one of the nodes {', '.join(names)}")
        if problem := rows[name].set_attribute(key, value):
            raise UsageError(f"--attribute: {problem}")
    oneshots = frozenset(unit.name for unit in units if unit.is_batch and unit.name.endswith(".service"))
    model = replace(new_cluster(rows.values(), specs, requests), timing=settings.timing(), oneshots=oneshots)
    model = replace(model, data=dict(_local_data(units)))
    assumptions = {
        "A directory that no mount unit covers is on each node's own disk.": bool(model.data),
        "Shared disks have persistent reservations.": any(may_have_disk(spec.unit) for spec in specs),
        "The tickets that units need are granted.": bool(model.state.tickets),
        "Checks of nodes pass, unless --attribute sets them to 0.": any(
            spec.node_check and spec.health_check for spec in specs
        ),
        "The log is embedded, although synod.conf selects etcd.": settings.log == ETCD,
        "No fence device is auxiliary; synodctl verify checks that.": bool(fenced),
    }
    return model, [text for text, applies in assumptions.items() if applies]


def _local_data(units: Sequence[LoadedUnit]) -> Iterator[tuple[UnitName, Data]]:
    """Yield the services whose files name a directory for data outside the mounts."""
    points = [point for unit in units if (point := unit.value("Mount", "Where"))]
    for unit in units:
        settings, spec = data_settings(unit, Host()), unit.annotation and unit.annotation.spec
        if settings is None or not spec or not may_bind(spec):
            continue
        paths = (*settings.state, *settings.writable)
        if local := [path for path in paths if not any(is_within(path, point) for point in points)]:
            yield unit.name, Data(unit=unit.name, local=local[0], is_certain=local[0] in settings.state)


def _default_nodes(
    specs: Sequence[UnitSpec], devices: Sequence[FenceDevice], witnesses: Sequence[NodeName]
) -> set[NodeName]:
    names = {*witnesses, *(name for device in devices for name in device.named)}
    for spec in specs:
        preferred = (one.value for one in spec.prefer if one.attribute == NAME and is_node_name(one.value))
        names.update(spec.nodes, spec.avoid_nodes, map(NodeName, preferred))
    numbers = count(1)
    while len(names) < NODES_MIN:
        names.add(NodeName(f"node{next(numbers)}"))
    return names


def _promotion_attributes(specs: Sequence[UnitSpec]) -> Iterator[tuple[str, str]]:
    """Yield the attributes that a node has while its instance of an OCF resource can be promoted."""
    for spec in specs:
        name = split_name(spec.unit)
        if name.prefix == "synod-ocf-promoted" and name.instance:
            yield from ((f"ready-{name.instance}", "yes"), (score_attribute(name.instance), PROMOTION_SCORE))


def _load(directory: Path) -> tuple[list[LoadedUnit], Settings]:
    with TemporaryDirectory(prefix="synodctl-") as temporary:
        root = Path(temporary)
        sources = {root / name: source for name, source in _sources(directory)}
        for copy, source in sources.items():
            copy.parent.mkdir(parents=True, exist_ok=True)
            if source.is_symlink() and source.resolve().parent == source.parent.resolve():
                copy.symlink_to(source.resolve().name)  # an alias
            else:
                copy.write_bytes(_read(source))
        try:
            return _checked_units(root), load_settings(root).settings
        except ConfigError as error:
            text = str(error)
            for copy, source in sorted(sources.items(), reverse=True):
                text = text.replace(str(copy), str(source))
            raise ConfigError(text) from None


def _checked_units(root: Path) -> list[LoadedUnit]:
    for found in verify(root):
        if found.severity is Severity.ERROR:
            raise ConfigError(str(found))
    index = scan(root)
    units = load_all(index, replace(load_host(root), resolve=index.cluster_name))
    return [unit for name, unit in sorted(units.items()) if split_name(name).instance != SAMPLE_INSTANCE]


def _sources(directory: Path) -> Iterator[tuple[str, Path]]:
    """Yield the place of each relevant file below the root of a node, and the file."""
    for name in SHIPPED_TEMPLATES:
        yield f"usr/lib/systemd/system/{name}", TEMPLATES / name
    try:
        paths = sorted(directory.iterdir())
        folders = [path for path in paths if path.suffix == ".d" and path.is_dir()]
        paths += [path for folder in folders for path in sorted(folder.iterdir()) if path.suffix == ".conf"]
    except OSError as error:
        raise ConfigError(f"{error.filename}: cannot be read: {error.strerror}") from None
    for path in paths:
        name = str(path.relative_to(directory))
        stem = stem_of(name)
        if stem == FILE_NAME:
            yield f"etc/synod/{name}", path
        elif is_quadlet(name):
            # Quadlet copies [X-Synod] into the service, whose name is from podman-systemd.unit(5).
            prefix, _, kind = stem.rpartition(".")
            service = f"{prefix}.service" if kind in ("container", "kube") else f"{prefix}-{kind}.service"
            yield f"etc/systemd/system/{name.replace(stem, service, 1)}", path
        elif is_unit_name(stem) or (stem in UNIT_TYPES and stem != name):
            yield f"etc/systemd/system/{name}", path


def _read(path: Path) -> bytes:
    """Return a file's contents. Anything but a regular file counts as empty, like a link to /dev/null."""
    try:
        if not stat.S_ISREG(path.stat().st_mode):
            return b""
        with path.open("rb") as file:
            return file.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise ConfigError(f"{path}: cannot be read: {error.strerror}") from None
