# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates a resource with an OCF agent to an instance of synod-ocf@.service(8)."""

import math
import re
from collections.abc import Iterator, Mapping
from typing import Final

from synod.base.usec import USEC_PER_SEC
from synod.config.drbd import is_drbd, required_lines
from synod.config.ocf_agents import Harm, limitation_of
from synod.config.secrets import is_secret
from synod.importers.cib.load import Loaded
from synod.importers.cib.parse.dates import read_msec
from synod.importers.cib.parse.document import Element
from synod.importers.cib.parse.resources import ROLES, Configured
from synod.importers.cib.parse.rules import is_true
from synod.importers.cib.status.on_fail import find_operation, operation_meta
from synod.importers.cib.translate.translation import Translation
from synod.model.spec import HEALTH_SPAN_DEFAULT, HEALTH_THRESHOLD_DEFAULT
from synod.planner.core.facts import Kind, Role

AGENT: Final = re.compile(r"ocf(:\w[\w.-]*){2}", re.ASCII)
EXTERNAL_SECRET: Final = "lrm://"  # noqa: S105 (no secret)
"""The value of a parameter that cibsecret(8) keeps outside of the CIB."""

_NAME: Final = re.compile(r"\w[\w.-]{0,63}", re.ASCII)
_OPERATION_TIMEOUT_SEC: Final = 20
"""Pacemaker's default."""
_SPAN_SEC_MAX: Final = 7 * 86400
"""The longest time span that the template accepts."""


def agent_name(one: Configured) -> str:
    """Return CLASS:PROVIDER:TYPE, or CLASS:TYPE."""
    return ":".join(filter(None, one.agent))


def is_numbered(one: Configured) -> bool:
    """Return whether a resource is, or is in, a globally unique clone with several instances."""
    top = one.top.facts
    return top.kind is Kind.CLONE and top.is_unique and top.instances > 1


def common_parameters(loaded: Loaded, one: Configured) -> Mapping[str, str] | None:
    """Return the parameters of a resource, or None if rules make them differ between nodes."""
    has_rules = any(block.first("rule") is not None for block in parameter_blocks(one))
    nodes = list(loaded.inventory.members.nodes) if has_rules else []
    first, *others = (loaded.inventory.parameters(one, node) for node in nodes or [""])
    return first if all(other == first for other in others) else None


def parameter_blocks(one: Configured) -> Iterator[Element]:
    """Yield the instance_attributes of a resource, and of its group and clone."""
    yield from one.element.all("instance_attributes")
    if one.parent is not None:
        yield from parameter_blocks(one.parent)


def timeout_sec(loaded: Loaded, one: Configured, task: str, result: Translation, interval: int = 0) -> int:
    """Return the timeout of an operation, or 0, and mark the operation as used. ``interval`` is in ms."""
    operation = find_operation(one, task, interval)
    result.tick(*filter(None, [operation]))
    for owner in filter(None, (operation, loaded.options.operation_defaults)):
        result.tick(*(pair for pair in owner.walk() if pair.get("name") == "timeout"))
    return _seconds(read_msec(operation_meta(one, loaded.options, task, interval).get("timeout")))


def describe(loaded: Loaded, one: Configured, unit: str, result: Translation) -> None:
    """Add the sections and the credentials of a resource whose agent's name matches AGENT."""
    lines, service = ["[X-OCF]", f"Agent={agent_name(one)}"], list[str]()
    parameters = common_parameters(loaded, one)
    _report_limitation(one, parameters or {}, unit, result)
    for hint in _obstacles(one, parameters):
        result.leave(one.element, f"resource {one.facts.name}", hint, [unit])
    for name, value in (parameters or {}).items():
        if not _NAME.fullmatch(name) or value == EXTERNAL_SECRET:
            continue
        if is_secret(name, value):
            path = f"etc/credstore/{unit}.{name}"
            result.add_private(path, value)
            lines.append(f"Credential={name}={name}")
            service.append(f"LoadCredential={name}:/{path}")
        else:
            lines.append(f"Parameter={name}={value}")
    if one.top.facts.kind is Kind.CLONE:
        lines += _clone_lines(loaded, one, result)
    if is_drbd(f":{one.agent[2]}"):
        hint = (
            "crm-fence-peer.sh needs Pacemaker, and would block every failover. When Synod takes over, "
            "remove it and crm-unfence-peer.sh from drbd.conf on both nodes, set "
            f"'{required_lines()}', and run 'drbdadm adjust all'; see synod-drbd(8)"
        )
        result.leave(one.element, f"resource {one.facts.name}", hint, [unit])
    for task in "start", "stop":
        if seconds := timeout_sec(loaded, one, task, result):
            service.append(f"Timeout{task.title()}Sec={seconds}")
    _monitor(loaded, one, lines, service, result)
    result.sections[unit] = [*lines, "[Service]", *service] if service else lines


def _clone_lines(loaded: Loaded, one: Configured, result: Translation) -> Iterator[str]:
    clone, tasks = one.top.facts, list[str]()
    if is_numbered(one):  # each instance is a unit with Instances=1, so the runner sees no clone
        yield from (f"Meta=clone-max={clone.instances}", "Meta=globally-unique=true")
        yield from (f"Meta=clone={one.meta['clone']}", f"Meta=clone-node-max={clone.per_node}")
        return
    if clone.is_promotable:
        tasks += "promote", "demote"
        yield "Promotable=yes"
    if one.facts.notifies:
        tasks.append("notify")
        yield "Notify=yes"
    for task in tasks:
        if seconds := timeout_sec(loaded, one, task, result):
            yield f"{task.title()}TimeoutSec={seconds}"


def _report_limitation(
    one: Configured, parameters: Mapping[str, str], unit: str, result: Translation
) -> None:
    if (limit := limitation_of(agent_name(one), parameters)) is None:
        return
    what, hint = f"resource {one.facts.name}", f"{agent_name(one)} {limit.effect}; {limit.hint}"
    if limit.harm is Harm.LACKS_A_FEATURE:
        result.change(one.element, what, hint)
    else:
        result.leave(one.element, what, hint, [unit])


def _obstacles(one: Configured, parameters: Mapping[str, str] | None) -> Iterator[str]:
    if is_numbered(one) and one.facts.notifies:
        yield "a globally-unique clone gets no notifications, so check that its agent works without them"
    is_many = one.top.facts.kind is Kind.CLONE and one.top.facts.instances > 1
    if is_many and one.agent[2] == "IPaddr2" and not is_true((parameters or {}).get("unique_clone_address")):
        yield "a cloned address needs CLUSTERIP, which Linux 6.3 has removed, so check the kernel"
    if parameters is None:
        yield "its parameters differ between nodes, so write its Parameter= lines on each node"
    for name, value in (parameters or {}).items():
        if not _NAME.fullmatch(name):
            yield "a parameter with an invalid name was left out"
        elif value == EXTERNAL_SECRET:
            yield f"cibsecret has the value of {name}, so add a Credential= for it"


def _monitor(
    loaded: Loaded, one: Configured, lines: list[str], service: list[str], result: Translation
) -> None:
    """Add the most frequent monitor of each role to the lines of [X-OCF] and of [Service]."""
    monitors = _monitors(one, Role.STARTED, Role.UNPROMOTED)
    interval, promoted = min(monitors, default=0), 0
    lines.append(f"MonitorIntervalSec={_seconds(interval) or 'infinity'}")
    if one.top.facts.is_promotable and (promoted := min(_monitors(one, Role.PROMOTED), default=0)):
        lines.append(f"PromotedMonitorIntervalSec={_seconds(promoted)}")
    if seconds := max(timeout_sec(loaded, one, "monitor", result, each) for each in (0, interval, promoted)):
        lines.append(f"MonitorTimeoutSec={seconds}")
    for pair in monitors[interval].walk() if interval else ():
        if pair.get("name") == "OCF_CHECK_LEVEL" and (pair.get("value") or "").isdecimal():
            service.append(f"Environment=OCF_CHECK_LEVEL={pair.get('value')}")
            result.tick(pair)


def describe_io_check(loaded: Loaded, one: Configured, unit: str, result: Translation) -> None:
    """Tune the I/O check of a mount unit by the most frequent monitor of its Filesystem resource.

    Pacemaker acts on the first failure, but its monitor does no I/O by default. So the threshold is the
    lowest with which the check outlasts the same pause of the disk as with Synod's defaults.
    """
    operations = [each for each in one.operations if each.get("name") == "monitor"]
    monitors = _monitors(one, Role.STARTED)
    result.tick(*operations)
    if not monitors:
        if any(not is_true(each.get("enabled"), default=True) for each in operations):
            result.say(unit, "HealthCheckIntervalSec", "infinity")
        return
    interval = _seconds(min(monitors))
    timeout = timeout_sec(loaded, one, "monitor", result, min(monitors)) or _OPERATION_TIMEOUT_SEC
    pause = (2 * HEALTH_THRESHOLD_DEFAULT - 1) * HEALTH_SPAN_DEFAULT // USEC_PER_SEC
    result.say(unit, "HealthCheckIntervalSec", str(interval))
    result.say(unit, "HealthCheckTimeoutSec", str(timeout))
    result.say(unit, "HealthCheckThreshold", str(math.ceil((pause + interval) / (timeout + interval))))


def _monitors(one: Configured, *roles: Role) -> dict[int, Element]:
    """Return the recurring monitors of these roles, by their interval in ms."""
    return {
        interval: each
        for each in one.operations
        if each.get("name") == "monitor"
        and is_true(each.get("enabled"), default=True)
        and ROLES.get((each.get("role") or "started").casefold()) in roles
        and (interval := read_msec(each.get("interval"))) > 0
    }


def _seconds(msec: int) -> int:
    return min((max(msec, 0) + 999) // 1000, _SPAN_SEC_MAX)
