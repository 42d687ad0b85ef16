# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl verify``: prints the findings of the linter and of the fence devices. It needs no agent."""

import asyncio
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import asdict
from pathlib import Path

import click

from synod.api import methods
from synod.api.parameters import NoParams
from synod.base.errors import SynodError
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName, node_of_host
from synod.base.usec import Usec
from synod.cli.common.client import query
from synod.cli.common.options import Session, json_option, no_pager_option, pass_session, quiet_option
from synod.config.finding import Finding, Severity
from synod.config.schema import ETCD, Settings
from synod.config.settings import is_settings_file, load_host, load_settings
from synod.config.verify.linter import has_errors
from synod.config.verify.linter import verify as find
from synod.engine.fencing.lease import ETCD_STOP_AGE_USEC, STOP_AGE_USEC, LeaseTiming
from synod.fence.agent import Catalog
from synod.fence.config import SUFFIXES, FenceConfig, load_fence, read_devices
from synod.fence.registry import FenceRegistry
from synod.fence.reports import NodeInfo
from synod.host.paths import Paths
from synod.log.protocol.two_node import PAIR
from synod.model.attributes import FENCE_PROOF
from synod.ocf.metadata import MetadataCheck


@click.command()
@click.argument("files", nargs=-1, metavar="[FILE]...", type=click.Path(path_type=Path))
@quiet_option
@json_option
@no_pager_option
@pass_session
def verify(session: Session, files: tuple[Path, ...]) -> int:
    """Check annotations and fence devices, without the agent."""
    paths = Paths.from_environment()
    root = paths.root
    given = list(filter(is_settings_file, files))
    loaded = load_settings(root, given)
    for warning in loaded.warnings if given else ():
        session.output.warning(warning)
    units = [path for path in files if path.suffix not in SUFFIXES and path not in given]
    node = node_of_host(load_host(root).host_name)
    installed, members = load_fence(root), _members(paths)
    known = [node, *map(NodeName, members)]
    registry = _judged(installed, known)
    findings: list[Finding] = []
    if units or not files:
        # The agent runs this verb in its sandbox, where the directory of the devices looks empty.
        is_hidden = installed == FenceConfig() and paths.fence_configured.exists()
        needs_watchdog = not is_hidden and _needs_watchdog(installed, registry.plan(node).info)
        needs_watchdog = needs_watchdog or _accepts_leases(paths)
        stop_usec = _stop_usec(paths, loaded.settings) if needs_watchdog else None
        findings += find(
            root,
            units or None,
            stop_usec=stop_usec,
            extra_check=MetadataCheck(paths),
            members=members,
            programs=root,
        )
    if files:
        registry = _judged(read_devices(path for path in files if path.suffix in SUFFIXES), known)
    findings += registry.findings()
    if session.output.is_json:
        session.output.data([asdict(found) for found in findings])
    else:
        for line in map(_line, findings) if files else _summary(findings):
            session.output.line(line)
    return ExitStatus.FAILURE if has_errors(findings) else ExitStatus.SUCCESS


def _members(paths: Paths) -> list[str]:
    """Return the names of the cluster's nodes; none unless this node's agent answers."""
    if not paths.member.exists():
        return []
    try:
        return [row["name"] for row in query(methods.LIST_NODES, NoParams())]
    except SynodError:
        return []


def _accepts_leases(paths: Paths) -> bool:
    """Return whether this node's agent shows that the cluster uses watchdogs in spite of fence devices."""
    if not (paths.member.exists() and paths.fence_configured.exists()):
        return False
    try:
        status = query(methods.STATUS, NoParams())
    except SynodError:
        return False
    if not status["member"]:
        return False
    return status["properties"].get(FENCE_PROOF) == "any" and len(status["voters"]) != PAIR


def _judged(config: FenceConfig, nodes: Sequence[NodeName]) -> FenceRegistry:
    """Judge the files as the daemon does, but without the credentials."""
    metadata = asyncio.run(Catalog().read_all(device.agent for device in config.devices))
    return FenceRegistry(config, metadata, nodes)


def _needs_watchdog(installed: FenceConfig, info: NodeInfo) -> bool:
    """Return whether it is certain that no fence device replaces this node's watchdog."""
    if not info.problem:
        return info.is_auxiliary
    # A file that this user may not read is only a warning, and might name this node.
    return all(found.severity is Severity.ERROR for found in installed.problems)


def _stop_usec(paths: Paths, settings: Settings) -> Usec | None:
    """Return the time from the stop age of this node's lease to its kill age; None if it is no member."""
    if not paths.member.exists():
        return None
    stop_at_min = ETCD_STOP_AGE_USEC if settings.log == ETCD else STOP_AGE_USEC
    timing = LeaseTiming(lease=settings.lease_usec, stop_at_min=stop_at_min)
    return Usec(timing.kill_at - timing.stop_at)


def _summary(findings: Sequence[Finding]) -> Iterator[str]:
    """Format the findings. Each info code is shown once, with a count, so that it does not hide the rest."""
    counts = Counter(found.code for found in findings if found.severity is Severity.INFO)
    for found in findings:
        if found.code not in counts:
            yield _line(found)
        elif counts[found.code]:
            others = counts[found.code] - 1
            yield _line(found) + (f" (and {others} more)" if others else "")
            counts[found.code] = 0


def _line(found: Finding) -> str:
    """Format a finding as ``FILE:LINE: severity: code: UNIT: message; hint``, omitting unknown parts."""
    place = f"{found.file}:{found.line}: " if found.line else f"{found.file}: " if found.file else ""
    unit = f"{found.unit}: " if found.unit else ""
    hint = f"; {found.hint}" if found.hint else ""
    return f"{place}{found.severity.value}: {found.code}: {unit}{found.message}{hint}"
