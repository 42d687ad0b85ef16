# SPDX-License-Identifier: LGPL-2.1-or-later
"""The memory and the idle processor time of a node: empty, and with 150 resources.

The resources are 50 addresses, 50 of ocf:heartbeat:Dummy and 50 health checks, at their default settings.
Every process counts that lasts for the whole measurement and is not part of a plain Debian system. The
processor time is that of the whole node, with the resource agents and the checks.
"""

import re
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Final

from bench.footprint import addresses
from bench.footprint.figures import EMPTY_PSS, LOADED_CPU, LOADED_PSS, PACEMAKER, Figures
from bench.footprint.units import ONESHOT, start_all
from harness import pacemaker, packages, peers, usage
from harness.cluster import NODES, Cluster, boot, join_all
from harness.results import OURS
from synod.base.errors import SynodError

_HOLDER: Final = NODES[1]
_NUMBERS: Final = range(len(addresses.ALL))
_WINDOW_SEC: Final = 30.0
_SETTLE_SEC: Final = 35.0
"""The agents copy their histories 30 s after an event."""
_START_SEC: Final = 420.0
_FRESH_SEC: Final = 20.0
"""Two intervals of a check."""
_OF_DEBIAN: Final = re.compile(r"init\.scope|systemd-|dbus|.*getty|cron\.|polkit|user@")
_OCF_ROOT: Final = "/usr/lib/ocf"
_CHECK_AGENT: Final = """#!/bin/sh
file=/run/$OCF_RESOURCE_INSTANCE
case $1 in
meta-data) echo '<resource-agent name="Check"><version>1.0</version><actions/></resource-agent>';;
start) : >$file;;
stop) rm -f $file;;
monitor) [ -e $file ] || exit 7; exec touch $file;;
esac
"""
"""Does for Pacemaker what a HealthCheck= does for Synod."""
_PIN: Final = (
    f'<rsc_location id="pin" rsc-pattern=".*" node="{_HOLDER}" score="100" resource-discovery="exclusive"/>'
)


def measure(figures: Figures, release: str, deb: Path, _rounds: int) -> None:
    """Measure one system after the other. The result repeats within 1 %, so there is a single round."""
    with boot("bfm", release=release, deb=deb) as cluster:
        join_all(cluster, is_fast=False)
        _measure_system(figures, OURS, cluster, _load_synod)
        _require_supervision(cluster)
    peers.announce(release, packages.PACEMAKER, "pacemaker", "corosync")
    with boot("bfm", release=release, packages=packages.PACEMAKER) as cluster:
        cluster.everywhere("systemctl", "disable", "--now", "logd.service")
        pacemaker.start_pacemaker(cluster)
        cluster.wait(lambda: _are_online(cluster), "Pacemaker has all nodes", _START_SEC, poll=1)
        _measure_system(figures, PACEMAKER, cluster, _load_pacemaker)


def _measure_system(
    figures: Figures, system: str, cluster: Cluster, load: Callable[[Cluster], None]
) -> None:
    time.sleep(_SETTLE_SEC)
    before = {node: usage.Usage(cluster, node).units() for node in NODES}
    time.sleep(_WINDOW_SEC)
    for node in NODES:
        figures.record(EMPTY_PSS, system, _megabytes(cluster, node, before[node]).total())

    load(cluster)
    cluster.wait(lambda: _is_loaded(cluster), f"{system} runs all resources", _START_SEC, poll=2)
    time.sleep(_SETTLE_SEC)
    holder = usage.Usage(cluster, _HOLDER)
    lasting, cpu_sec = holder.units(), holder.cpu_sec()
    time.sleep(_WINDOW_SEC)
    figures.record(LOADED_CPU, system, 100 * (holder.cpu_sec() - cpu_sec) / _WINDOW_SEC)
    by_unit = _megabytes(cluster, _HOLDER, lasting)
    figures.record(LOADED_PSS, system, by_unit.total())
    print(*(f"    {size:7.1f} MB  {unit}" for unit, size in by_unit.most_common()), sep="\n", flush=True)
    if not _is_loaded(cluster):
        raise SynodError(f"{system} has not kept all resources running")


def _megabytes(cluster: Cluster, node: str, earlier: dict[int, str]) -> Counter[str]:
    """Return the memory by unit or template, of the processes that existed earlier and still do."""
    units = usage.Usage(cluster, node).units()
    found: Counter[str] = Counter()
    for pid, size in usage.pss_bytes(units.keys() & earlier.keys()).items():
        if not _OF_DEBIAN.match(units[pid]):
            found[re.sub(r"@.*\.", "@.", units[pid])] += size / 2**20
    return found


def _is_loaded(cluster: Cluster) -> bool:
    run, since = cluster.path(_HOLDER, "/run"), time.time() - _FRESH_SEC
    checked = [file for file in run.glob("checked-*") if file.stat().st_mtime > since]
    dummies = list(run.glob("resource-agents/Dummy-*.state"))
    return addresses.has_all(cluster, _HOLDER) and len(checked) == len(dummies) == len(_NUMBERS)


def _load_synod(cluster: Cluster) -> None:
    # From the host, because the package resource-agents would bring daemons of its own to the nodes.
    libraries = filter(Path.is_file, Path(_OCF_ROOT, "lib/heartbeat").iterdir())
    for file in (Path(_OCF_ROOT, "resource.d/heartbeat/Dummy"), *libraries):
        copy = cluster.path(_HOLDER, str(file))
        copy.parent.mkdir(parents=True, exist_ok=True)
        copy.write_bytes(file.read_bytes())
        copy.chmod(file.stat().st_mode)
    cluster.path(_HOLDER, "/run/resource-agents").mkdir(exist_ok=True)
    pin = f"[X-Synod]\nNodes={_HOLDER}\n"
    files = addresses.unit_files(pin)
    for number in _NUMBERS:
        files[f"synod-ocf@dummy{number}.service.d/bench.conf"] = f"[X-OCF]\nAgent=ocf:heartbeat:Dummy\n{pin}"
        files[f"checked{number}.service"] = (
            f"{ONESHOT}{pin}HealthCheck=/usr/bin/touch /run/checked-{number}\n"
        )
    start_all(cluster, files, [_HOLDER])


def _require_supervision(cluster: Cluster) -> None:
    """Memory that is saved by no longer watching is not saved."""
    state = cluster.path(_HOLDER, "/run/resource-agents/Dummy-dummy0.state")
    invocation = cluster.invocation(_HOLDER, "synod-ocf@dummy0.service")
    cluster.ok(_HOLDER, "ip", "address", "delete", f"{addresses.ALL[0]}/24", "dev", "eth0")
    state.unlink()
    cluster.wait(lambda: addresses.has_all(cluster, _HOLDER), "a removed address comes back")
    cluster.wait(
        lambda: cluster.invocation(_HOLDER, "synod-ocf@dummy0.service") != invocation,
        "a monitor action fails",
        2 * _FRESH_SEC,
        poll=1,
    )


def _are_online(cluster: Cluster) -> bool:
    return f"Online: [ {' '.join(NODES)} ]" in cluster.run(NODES[0], "crm_mon", "--one-shot").stdout


def _load_pacemaker(cluster: Cluster) -> None:
    agent = f"{_OCF_ROOT}/resource.d/heartbeat/Check"
    cluster.everywhere("install", "--mode=755", "/dev/stdin", agent, stdin=_CHECK_AGENT)
    # Pacemaker throttles its actions by the load average, which is the host's.
    for name, value in (("stonith-enabled", "false"), ("load-threshold", "5000%")):
        cluster.ok(_HOLDER, "crm_attribute", f"--name={name}", f"--update={value}")
    resources = "".join(
        pacemaker.primitive(f"address{number}", "IPaddr2", ip=address, cidr_netmask="24")
        + pacemaker.primitive(f"dummy{number}", "Dummy")
        + pacemaker.primitive(f"checked-{number}", "Check")
        for number, address in enumerate(addresses.ALL)
    )
    cluster.ok(_HOLDER, "cibadmin", "--create", "--scope=constraints", "--xml-pipe", stdin=_PIN)
    text = f"<resources>{resources}</resources>"
    cluster.ok(_HOLDER, "cibadmin", "--replace", "--scope=resources", "--xml-pipe", stdin=text)
