# SPDX-License-Identifier: LGPL-2.1-or-later
"""Pacemaker and Corosync, from Debian's packages, as one of the compared systems.

Four settings differ from the defaults: the node list; stickiness, because Synod does not move units back
either; the monitor interval, which has no default; and stonith-action=off, so that no node boots during a
measurement. They are set with cibadmin(8) and crm_attribute(8).
"""

import xml.etree.ElementTree as ET
from typing import ClassVar, Final

from bench.failover.figures import PEER
from bench.failover.system import (
    ADDRESS,
    GROUP_ADDRESS,
    GROUP_UNITS,
    MOUNT,
    PREFIX_LENGTH,
    SERVICE,
    UNITS,
    System,
)
from harness.cluster import NODES
from harness.pacemaker import MONITOR_SEC, start_pacemaker
from synod.lab import fence

_UNIT: Final = f"""<primitive id="{{name}}" class="systemd" type="{{name}}">
    <operations><op id="{{name}}-monitor" name="monitor" interval="{MONITOR_SEC}s"/></operations>
</primitive>"""
_ADDRESS: Final = f"""<primitive id="{{name}}" class="ocf" provider="heartbeat" type="IPaddr2">
    <instance_attributes id="{{name}}-options">
        <nvpair id="{{name}}-ip" name="ip" value="{{address}}"/>
        <nvpair id="{{name}}-mask" name="cidr_netmask" value="{PREFIX_LENGTH}"/>
    </instance_attributes>
    <operations><op id="{{name}}-monitor" name="monitor" interval="{MONITOR_SEC}s"/></operations>
</primitive>"""
_RESOURCES: Final = f"""<resources>
{_UNIT.format(name="db")}
{_UNIT.format(name="app")}
{_ADDRESS.format(name="address", address=ADDRESS)}
</resources>"""
_GROUP: Final = f"""<group id="group">
{_UNIT.format(name=MOUNT)}
{_UNIT.format(name=SERVICE.removesuffix(".service"))}
{_ADDRESS.format(name="group-address", address=GROUP_ADDRESS)}
</group>"""
_CONSTRAINTS: Final = """<constraints>
    <rsc_order id="db-first" first="db" then="app" kind="Mandatory"/>
    <rsc_colocation id="app-beside-db" rsc="app" with-rsc="db" score="INFINITY"/>
    <rsc_colocation id="address-beside-app" rsc="address" with-rsc="app" score="INFINITY"/>
</constraints>"""
_DEVICE: Final = """<primitive id="switch" class="stonith" type="fence_synod_lab">
    <instance_attributes id="switch-options">
        <nvpair id="switch-ip" name="ip" value="{address}"/>
        <nvpair id="switch-port" name="ipport" value="{port}"/>
        <nvpair id="switch-password" name="password" value="{token}"/>
        <nvpair id="switch-check" name="pcmk_host_check" value="static-list"/>
        <nvpair id="switch-list" name="pcmk_host_list" value="{nodes}"/>
    </instance_attributes>
</primitive>"""
_FORM_SEC: Final = 60.0


class Pacemaker(System):
    """A cluster of Pacemaker."""

    name: ClassVar[str] = PEER
    lab_name: ClassVar[str] = "bfp"
    daemons: ClassVar[tuple[str, ...]] = ("corosync.service", "pacemaker.service")

    def form(self) -> None:
        """Form the cluster, and configure it as an administrator without a fence device would."""
        start_pacemaker(self.cluster)
        self.cluster.wait(self.is_whole, "all nodes online", timeout=_FORM_SEC)
        self._set("crm_config", "stonith-enabled", "false")
        self._set("crm_config", "stonith-action", "off")
        self._set("rsc_defaults", "resource-stickiness", "100")

    def set_up(self) -> None:
        """Form the cluster, and start the pair and the address."""
        self.cluster.write_units(UNITS)
        self.form()
        for scope, text in (("resources", _RESOURCES), ("constraints", _CONSTRAINTS)):
            self.cluster.ok(NODES[0], "cibadmin", "--replace", f"--scope={scope}", "--xml-pipe", stdin=text)

    def start_group(self) -> None:
        """Install the group's units, and add the group to the configuration."""
        self.cluster.write_units(GROUP_UNITS)
        self.cluster.ok(NODES[0], "cibadmin", "--create", "--scope=resources", "--xml-pipe", stdin=_GROUP)

    def move_command(self, node: str) -> tuple[str, ...]:
        """Return the command that moves the group. Each move replaces the constraint of the last."""
        return "sh", "-c", f"crm_resource --resource=group --move --node={node} && crm_resource --wait"

    def stop_group(self) -> None:
        """Disable the group, and wait until it has stopped."""
        role = ("--meta", "--set-parameter=target-role", "--parameter-value=Stopped")
        self.cluster.ok(NODES[0], "crm_resource", "--resource=group", *role)
        self.cluster.ok(NODES[0], "crm_resource", "--wait")

    def enable_fencing(self) -> None:
        """Make the lab's power switch a device of the cluster."""
        switch = fence.start(self.cluster.lab.name)
        device = _DEVICE.format(
            address=switch.address, port=switch.port, token=switch.token, nodes=" ".join(NODES)
        )
        self.cluster.ok(NODES[0], "cibadmin", "--create", "--scope=resources", "--xml-pipe", stdin=device)
        self._set("crm_config", "stonith-enabled", "true")

    def is_whole(self) -> bool:
        """Return whether all nodes are members and the coordinator has nothing to do."""
        leader = self.leader()
        if not leader:
            return False
        states = [
            (node.get("name"), node.get("online"), node.get("pending"), node.get("unclean"))
            for node in self._status().iterfind("./nodes/node")
        ]
        whole = sorted(states) == [(node, "true", "false", "false") for node in NODES]
        said = self.cluster.run(leader, "crmadmin", f"--status={leader}").stdout
        return whole and "S_IDLE" in said and self._has_started_all()

    def leader(self) -> str:
        """Return the designated coordinator."""
        current = self._status().find("./summary/current_dc")
        return current.get("name", "") if current is not None else ""

    def _has_started_all(self) -> bool:
        found = [resource.get("active") for resource in self._status().iterfind("./resources/resource")]
        return all(active == "true" for active in found)

    def _status(self) -> ET.Element:
        done = self.cluster.run(NODES[0], "crm_mon", "--one-shot", "--output-as=xml")
        try:
            return ET.fromstring(done.stdout)
        except ET.ParseError:
            return ET.Element("none")

    def _set(self, kind: str, name: str, value: str) -> None:
        self.cluster.ok(NODES[0], "crm_attribute", f"--type={kind}", f"--name={name}", f"--update={value}")
