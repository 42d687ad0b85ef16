# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates IPaddr2 to synod-address@.service(8), and Filesystem to a mount unit.

A resource gets such a unit only if the unit can express all of its parameters. Otherwise it keeps its agent.
So does a clone, for which both agents have rules of their own, except for GFS2 and its daemons.
"""

import ipaddress
import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final

from synod.config.secrets import is_secret
from synod.importers.cib.load import Loaded
from synod.importers.cib.parse.resources import Configured
from synod.importers.cib.parse.rules import is_true
from synod.importers.cib.translate import ocf
from synod.planner.core.facts import Kind

INTERFACE: Final = "Environment=SYNOD_INTERFACE="
_ADDRESS_AGENTS: Final = ("ocf:heartbeat:IPaddr2", "ocf:heartbeat:IPaddr")
_MOUNT_KEYS: Final = {"device": "What", "directory": "Where", "fstype": "Type", "options": "Options"}
_UNCHECKED: Final = (
    "ext3",
    "ext4",
    "xfs",
    "gfs2",
    "vfat",
    "nfs",
    "nfs4",
    "cifs",
    "glusterfs",
    "ceph",
    "tmpfs",
)
"""Common types that Filesystem mounts without fsck by default, as a mount unit does."""
_DIRECTORY: Final = re.compile(r"(/\w[\w.-]*)+", re.ASCII)


@dataclass(frozen=True, slots=True, kw_only=True)
class Native:
    """A unit that does the work of a resource agent."""

    unit: str
    lines: list[str]
    """Its sections other than [X-Synod]."""
    kills_users: bool = True
    difference: str = ""


_DAEMONS: Final = {
    # The daemon itself is not annotated, because it must be able to restart without a quorum.
    "ocf:pacemaker:controld": Native(
        unit="dlm.target",
        lines=["[Unit]", "Upholds=synod-dlm.service", "After=synod-dlm.service"],
        difference="install the package synod-dlm, and unmount on all nodes before you change over",
    ),
    "ocf:heartbeat:lvmlockd": Native(
        unit="lvmlockd.service",
        # The package synod-dlm sets this to yes, which would also refuse the agent's stop jobs.
        lines=["[Unit]", "RefuseManualStop=no"],
        difference="set use_lvmlockd = 1 in lvm.conf(5) yourself",
    ),
}


def find(loaded: Loaded, one: Configured) -> Native | None:
    """Return the unit that replaces the agent of a primitive, or None."""
    parameters = ocf.common_parameters(loaded, one)
    if parameters is None or ocf.EXTERNAL_SECRET in parameters.values() or ocf.is_numbered(one):
        return None
    if (daemon := _DAEMONS.get(ocf.agent_name(one))) is not None:
        dropped = f"; its parameters {', '.join(sorted(parameters))} are dropped" if parameters else ""
        return replace(daemon, difference=daemon.difference + dropped)
    if one.top.facts.kind is Kind.CLONE and parameters.get("fstype") != "gfs2":
        return None
    if any(each.first("instance_attributes") is not None for each in one.operations):
        return None  # such as OCF_CHECK_LEVEL
    given = {name: value for name, value in parameters.items() if value}
    if ocf.agent_name(one) in _ADDRESS_AGENTS:
        return _address(given)
    return _mount(given) if ocf.agent_name(one) == "ocf:heartbeat:Filesystem" else None


def mount_name(directory: str) -> str:
    """Return the name of the mount unit for a directory; "" if the directory has unusual characters."""
    path = directory.rstrip("/")
    return path[1:].replace("-", r"\x2d").replace("/", "-") + ".mount" if _DIRECTORY.fullmatch(path) else ""


def _address(given: Mapping[str, str]) -> Native | None:
    text = "/".join(given[name] for name in ("ip", "cidr_netmask") if name in given)
    try:
        address = ipaddress.ip_interface(text)
    except ValueError:
        return None
    nic, broadcast = given.get("nic", ""), str(address.network.broadcast_address)
    if (
        not given.keys() <= {"ip", "cidr_netmask", "nic", "broadcast"}
        or given.get("broadcast", broadcast) != broadcast
        or not re.fullmatch(r"[\w.-]{0,15}", nic, re.ASCII)
        or address.ip.is_loopback
        or address.ip.is_link_local
    ):
        return None
    length = address.network.prefixlen
    return Native(
        unit=f"synod-address@{address.ip}-{length}.service",
        lines=["[Service]", INTERFACE + nic] if nic else [],
        difference="" if "/" in text else f"without cidr_netmask, its prefix length is {length}",
    )


def _mount(given: dict[str, str]) -> Native | None:
    force, fsck = given.pop("force_unmount", "true"), given.pop("run_fsck", "auto")
    given["directory"] = given.get("directory", "").rstrip("/")
    given["device"] = _device(given.get("device", ""))
    if (
        not (mount_name(given["directory"]) and given["device"] and given.keys() <= _MOUNT_KEYS.keys())
        or not (fsck == "no" or (fsck == "auto" and given.get("fstype") in _UNCHECKED))
        or any(is_secret(name, value) for name, value in given.items())
    ):
        return None
    return Native(
        unit=mount_name(given["directory"]),
        lines=["[Mount]", *(f"{key}={given[name]}" for name, key in _MOUNT_KEYS.items() if name in given)],
        kills_users=force in ("safe", "move") or is_true(force),
    )


def _device(text: str) -> str:
    """Replace the options of mount(8) that select a device by the path of that device."""
    for kind, prefix in ("uuid", "-U *|--uuid[ =]|UUID="), ("label", "-L *|--label[ =]|LABEL="):
        if found := re.fullmatch(rf"(?:{prefix})([\w.-]+)", text):
            return f"/dev/disk/by-{kind}/{found[1]}"
    return text
