# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides whether a device's confirmation would be a proof, and how to call its agent. It runs no program.

The rules read the agent's metadata. The tables at the top list what the metadata does not tell; they come
from the sources of fence-agents 4.12 and 4.16. synod.fence(5) describes the result.
"""

import difflib
import hashlib
import re
from collections.abc import Hashable, Iterator
from dataclasses import dataclass, field
from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec, format_span
from synod.config.finding import Finding, finding
from synod.early.unit_syntax import parse_boolean
from synod.fence.config import RESERVED, DeviceError, FenceAction, FenceDevice
from synod.fence.core.protocol import Device
from synod.fence.disk.agents import BOOT_OPTION, SBD, SCSI, TIMEOUT_OPTION
from synod.fence.metadata import Metadata

REFUSED_AGENTS: Final = {
    "fence_crosslink": "reports a node as off whenever it does not answer a ping",
    "fence_evacuate": "reports the state of an OpenStack service, not of the machine",
    "fence_heuristics_ping": "only pings other hosts, and switches nothing",
    "fence_sbd": "reports a node as off once a message is on the disk, whether or not the node reads it",
    "fence_watchdog": "is a placeholder for Pacemaker, and switches nothing",
}
INEXACT_AGENTS: Final = (
    "fence_amt",
    "fence_lpar",
    "fence_nutanix_ahv",
    "fence_ovm",
    "fence_skalar",
    "fence_vbox",
    "fence_virsh",
    "fence_virt",
    "fence_vmware",
    "fence_vmware_rest",
    "fence_vmware_soap",
    "fence_vmware_vcloud",
    "fence_xvm",
)
"""Agents that also report as off a machine that is suspended, is shutting down or has moved."""
PORT_USERS: Final = ("fence_powerman", "fence_vmware")
"""Agents that use the port although they list port_as_ip."""
PORT_CONDITIONS: Final = {"fence_drac5": ("drac_version", ("DRAC CMC", "DRAC MC"))}
"""Agents that use the port only with these values of an option."""
REQUIRED_OPTIONS: Final = {
    "fence_redfish": ("systems_uri", "without it the agent switches off the controller's last system"),
}
PORT_OPTIONS: Final = {"fence_openstack": "uuid", "fence_virt": "domain", "fence_xvm": "domain"}
"""Options that override the port."""
REFUSED_FLAGS: Final = {
    "missing_as_off": "a machine that the device does not find may run elsewhere",
    "network_fencing": "the node would count as off once its network is blocked",
}
OWN_OPTIONS: Final = (BOOT_OPTION, TIMEOUT_OPTION)
DISK_AGENTS: Final = {"fence_sbd": SBD, "fence_scsi": SCSI}
"""Refused agents, and those that use the same disks and give a proof."""
DUMMY_AGENT: Final = "fence_dummy"
WAIT_OPTIONS: Final = {"fence_kdump": "timeout"}
"""Agents that wait for a message from the node, and the option that says for how many seconds."""

TIMEOUT_USEC: Final = Usec(20 * USEC_PER_SEC)
"""The least default of TimeoutSec=, which is also the default power_timeout of the agents' library."""
MARGIN_USEC: Final = Usec(2 * USEC_PER_SEC)
"""The least time that TimeoutSec= must leave for two runs of the agent, apart from its own pauses."""

_SECRET: Final = re.compile(r"pass|secret|token|key|community|_kg$|proxy$|credential", re.IGNORECASE)
_VERBOSE: Final = ("verbose", "verbose_level")
_NO_ADDRESS: Final = re.compile(r"username|cipher|delay|retry_on|.*(_path|_file|timeout)")
"""Options that do not select a device or a machine, apart from secrets, flags, choices and time spans."""
_SECONDS: Final = re.compile(r"[0-9]{1,6}")


@dataclass(frozen=True, slots=True, kw_only=True)
class Usage:
    """How to use a device that the rules accept."""

    device: FenceDevice
    options: tuple[tuple[str, str], ...] = field(repr=False)
    """The options to pass with every action, in the agent's spelling."""
    secrets: tuple[str, ...] = field(repr=False)
    """The values that must not appear in a message."""
    node_option: str
    """The option that selects the node: "port", "plug" or "nodename"; empty if the agent ignores those."""
    own_options: tuple[str, ...]
    """Those of OWN_OPTIONS that the agent has."""
    actions: tuple[str, ...]
    check_action: str
    """The harmless action that shows whether the device works."""
    timeout_usec: Usec
    is_auxiliary: bool
    """Whether the device cannot confirm every loss of a node, so that the node keeps its watchdog."""
    address: Hashable = field(repr=False)
    """Equal for files that describe the same piece of equipment."""
    findings: tuple[Finding, ...]
    """Warnings and notes."""

    def outlets(self, node: NodeName) -> list[Hashable]:
        """Return what is switched off to fence a node. No two nodes may have an outlet in common."""
        return [(self.address, plug) for plug in (self.device.plugs(node) if self.node_option else ("",))]

    def for_node(self, node: NodeName, boot: str = "") -> Device:
        """Return all that is needed to switch one of the device's nodes."""
        file = self.device
        target = ((self.node_option, file.port(node)),) if self.node_option else ()
        own = {BOOT_OPTION: boot, TIMEOUT_OPTION: str(self.timeout_usec // USEC_PER_SEC)}
        return Device(
            name=file.name,
            agent=file.agent,
            node=node,
            address=self.address,
            actions=self.actions,
            timeout_usec=self.timeout_usec,
            retries=file.retries,
            parallel_actions=file.parallel_actions,
            check_action=self.check_action,
            is_auxiliary=self.is_auxiliary,
            needs_silence=BOOT_OPTION in self.own_options,
            digest=_digest(file),
            reboots=file.action is not FenceAction.OFF and "on" in self.actions,
            plugs=file.plugs(node) if target else (),
            mapping=f"{'PortMap=' if target else '[Options]'} in {file.path}",
            options=(*target, *self.options, *((name, own[name]) for name in self.own_options)),
            secrets=self.secrets,
        )


def judge(device: FenceDevice, metadata: Metadata | str) -> Usage:
    """Apply the rules to a device. Raises DeviceError for the first rule that it breaks.

    A string in place of the metadata says why the agent has given none.
    """
    if isinstance(metadata, str):
        raise _error(device, "Device.Agent", metadata)
    _check_agent(device, metadata)
    options = _Options(device, metadata)
    _check_actions(device, metadata)
    _check_options(options)
    node_option = _node_option(options)
    if not node_option and (device.ports or len(set(device.nodes)) > 1 or not device.named):
        key = "PortMap" if device.ports else "Nodes"
        message = f"{device.agent} ignores the port, and would switch off the same machine for every node"
        raise _error(device, f"Device.{key}", message, "write a file for each node, with Nodes=NAME")
    weakness = _weakness(metadata)
    return Usage(
        device=device,
        options=tuple(options.passed()),
        secrets=tuple(text for key, text in device.options if _is_secret(key) or key in device.credentials),
        actions=metadata.actions,
        node_option=node_option,
        own_options=tuple(name for name in OWN_OPTIONS if name in metadata.parameters),
        check_action=_harmless_action(metadata),
        timeout_usec=_timeout(options),
        is_auxiliary=bool(weakness),
        address=options.address(),
        findings=tuple(_remarks(options, weakness)),
    )


def verdict(metadata: Metadata) -> str:
    """Return why an agent is refused or makes an auxiliary device; empty if neither applies."""
    if reason := _refusal(metadata):
        return f"refused: it {reason}"
    weakness = _weakness(metadata)
    return weakness and f"auxiliary: it {weakness}"


def _is_secret(option: str) -> bool:
    return _SECRET.search(option.replace("-", "_")) is not None


def _digest(device: FenceDevice) -> str:
    """Identify what a check has tested. A credential counts unless it is a secret: it may be an address."""
    values = [value for key, value in device.options if key in device.credentials and not _is_secret(key)]
    if not values:
        return device.digest
    return hashlib.sha256("\n".join((device.digest, *values)).encode()).hexdigest()


class _Options:
    """The [Options] of a device as its agent understands them. Raises DeviceError for an invalid option."""

    def __init__(self, device: FenceDevice, metadata: Metadata) -> None:
        self.device = device
        self.metadata = metadata
        self._given: dict[str, tuple[str, str]] = {}
        """By the current name of each option: its key in the file, and its value. The last line wins."""
        for key, value in sorted(device.options, key=lambda pair: device.lines[device.setting_of(pair[0])]):
            spelling = metadata.spelling(key)
            if spelling is None:
                similar = difflib.get_close_matches(key, metadata.parameters, n=1)
                hint = f"did you mean {similar[0]}=?" if similar else "see the manual page of the agent"
                raise _error(device, device.setting_of(key), f"{device.agent} has no such option", hint)
            parameter = metadata.parameters[spelling]
            if parameter.kind == "boolean" and parse_boolean(_unquoted(value)) is None:
                raise _error(device, device.setting_of(key), "the value is neither yes nor no")
            self._given[parameter.name] = (key, value)

    def __contains__(self, name: str) -> bool:
        return name in self._given

    def setting(self, name: str) -> str:
        """Return ``SECTION.KEY`` of an option that the file gives."""
        return self.device.setting_of(self._given[name][0])

    def value(self, name: str) -> str:
        """Return an option's value, or else its default; empty if the agent does not have it."""
        if name in self._given:
            return _unquoted(self._given[name][1])
        parameter = self.metadata.parameters.get(name)
        return parameter.default if parameter is not None else ""

    def is_on(self, name: str) -> bool:
        """Return whether the file sets an option to true."""
        return name in self._given and bool(parse_boolean(self.value(name)))

    def seconds(self, name: str) -> int:
        """Return a time span in seconds; 0 if it is not a number, which the agent will report."""
        return int(self.value(name)) if _SECONDS.fullmatch(self.value(name)) else 0

    def passed(self) -> Iterator[tuple[str, str]]:
        """Yield the options for the agent. Most agents take any flag that is present for true, even "0"."""
        for name, (key, value) in self._given.items():
            spelling = self.metadata.spelling(key) or key
            parameter = self.metadata.parameters[spelling]
            if name in _VERBOSE:
                continue
            if parameter.kind != "boolean":
                yield spelling, value
            elif self.is_on(name) or parameter.is_on_by_default:
                yield spelling, "1" if self.is_on(name) else "0"

    def address(self) -> Hashable:
        """Return the options that may select the equipment. Several agents can control the same address."""
        parameters = self.metadata.parameters
        chosen = {
            name: self.value(name)
            for name in self._given
            if parameters[name].kind not in ("boolean", "second", "select")
            and self.value(name) != parameters[name].default
            and not (_SECRET.search(name) or name in _VERBOSE)
            and not ("ip" in self._given and _NO_ADDRESS.fullmatch(name))
        }
        return ("" if "ip" in chosen else self.metadata.name, *sorted(chosen.items()))


def _refusal(metadata: Metadata) -> str:
    if metadata.unfences:
        return "isolates a node but leaves it running"
    if "off" not in metadata.actions:
        return "cannot switch a node off, and a reboot cannot be verified"
    return REFUSED_AGENTS.get(metadata.name, "")


def _check_agent(device: FenceDevice, metadata: Metadata) -> None:
    if reason := _refusal(metadata):
        hint = "use a device that powers the node off, or remove the file and rely on the watchdog"
        if metadata.name in DISK_AGENTS:
            hint = f"use Agent={DISK_AGENTS[metadata.name]}; see synod-fence-disk(8)"
        raise _error(device, "Device.Agent", f"{device.agent} {reason}", hint)


def _check_actions(device: FenceDevice, metadata: Metadata) -> None:
    if "status" in metadata.actions and not device.is_verified:
        message = f"{device.agent} can report the power state, and only that report is a proof"
        raise _error(device, "Device.Verify", message, "remove this line")
    if "status" not in metadata.actions and device.is_verified:
        message = f"{device.agent} cannot report whether a node is off"
        raise _error(device, "Device.Agent", message, "to accept its success as a proof, set Verify=no")
    if device.action is FenceAction.REBOOT and "on" not in metadata.actions:
        raise _error(device, "Device.Action", f"{device.agent} cannot switch a node on", "use Action=off")
    if device.requires and not device.is_verified:
        message = f"{device.agent} cannot report that a node is off at the same time as another device"
        raise _error(device, "Device.Requires", message, "give it a level of its own")


def _check_options(options: _Options) -> None:
    device, agent = options.device, options.metadata.name
    for name in (*RESERVED, PORT_OPTIONS.get(agent, "")):
        if name in options:
            raise _error(device, options.setting(name), "this would override the port", "use PortMap=")
    for name in OWN_OPTIONS:
        if name in options:
            raise _error(device, options.setting(name), "Synod sets this option", "remove this line")
    for name, reason in REFUSED_FLAGS.items():
        if options.is_on(name):
            raise _error(device, options.setting(name), reason, "remove this line")
    name, reason = REQUIRED_OPTIONS.get(agent, ("", ""))
    if name and not options.value(name):
        message = f"{device.agent} needs the option {name}=, because {reason}"
        raise _error(device, "Device.Agent", message, "add it to [Options]")


def _node_option(options: _Options) -> str:
    """Return the option that tells the agent which node to act on; empty for an agent of one machine."""
    agent, parameters = options.metadata.name, options.metadata.parameters
    # The agents' library lists port_as_ip, and a port, for an agent that has no port of its own.
    uses_port = "port_as_ip" not in parameters or options.is_on("port_as_ip") or agent in PORT_USERS
    if agent in PORT_CONDITIONS:
        option, values = PORT_CONDITIONS[agent]
        uses_port = options.value(option) in values
    # nodename comes last: for fence_pve, which has a port, it is the hypervisor.
    return next((name for name in ("port", "plug", "nodename") if uses_port and name in parameters), "")


def _harmless_action(metadata: Metadata) -> str:
    """Choose the check. An agent without "on", such as fence_kdump, has no equipment to monitor."""
    choices = ("status", *(("monitor",) if "on" in metadata.actions else ()), "validate-all")
    return next((action for action in choices if action in metadata.actions), "metadata")


def _timeout(options: _Options) -> Usec:
    """Return the time limit of a fence request: TimeoutSec=, or else as long as the agent itself waits."""
    device = options.device
    plugs = max((len(device.plugs(node)) for node in device.named), default=1)
    delay = options.seconds("delay")
    # The agents' library adds a second to a delay, and pauses after each plug.
    pauses = Usec((delay + bool(delay) + plugs * options.seconds("power_wait")) * USEC_PER_SEC)
    if device.timeout_usec is None:
        if wait := options.seconds(WAIT_OPTIONS.get(options.metadata.name, "")):
            return Usec(wait * USEC_PER_SEC + MARGIN_USEC)
        # The library takes power_timeout for the number of queries, and sleeps after each.
        polling = options.seconds("power_timeout") * max(options.seconds("stonith_status_sleep"), 1)
        return Usec(pauses + max(polling * USEC_PER_SEC, TIMEOUT_USEC))
    if pauses and device.timeout_usec < pauses + MARGIN_USEC:
        message = f"{device.agent} pauses for {format_span(pauses)} (delay= and power_wait=)"
        hint = f"allow at least {format_span(Usec(pauses + MARGIN_USEC))}, or remove this line"
        raise _error(device, "Device.TimeoutSec", message, hint)
    return device.timeout_usec


def _weakness(metadata: Metadata) -> str:
    """Return why the device cannot replace the watchdog, or an empty string."""
    missing = metadata.parameters.get("missing_as_off")
    if "status" not in metadata.actions:
        return "cannot report whether a node is off"
    if metadata.name in INEXACT_AGENTS or (missing is not None and missing.is_on_by_default):
        return "may report a machine as off that can still run"
    return ""


def _remarks(options: _Options, weakness: str) -> Iterator[Finding]:
    device = options.device

    def remark(code: str, setting: str, message: str, hint: str) -> Finding:
        line, text = device.lines.get(setting, 0), _about(setting, message)
        return finding(code, text, file=str(device.path), line=line, hint=hint)

    if weakness:
        message = f"{device.agent} {weakness}, so it does not replace the watchdog"
        yield remark("auxiliary-fence-device", "Device.Agent", message, "see synod.fence(5)")
    if options.metadata.name == DUMMY_AGENT:
        message = f"{device.agent} switches nothing, so an exclusive unit can run twice"
        yield remark("doubtful-fence-device", "Device.Agent", message, "use it only for tests")
    for name in _VERBOSE:
        if name in options:
            message = "ignored, because the agent would write passwords to the journal"
            yield remark("doubtful-fence-device", options.setting(name), message, "run the agent by hand")


def _error(device: FenceDevice, setting: str, message: str, hint: str = "") -> DeviceError:
    return DeviceError(device.path, device.lines.get(setting, 0), _about(setting, message), hint)


def _about(setting: str, message: str) -> str:
    section, _, key = setting.partition(".")
    return f"[{section}] {key}=: {message}"


def _unquoted(value: str) -> str:
    """Remove a pair of double quotes, as the agents' library does."""
    return value[1:-1] if len(value) > 1 and value[0] == value[-1] == '"' else value
