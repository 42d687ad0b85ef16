# SPDX-License-Identifier: LGPL-2.1-or-later
"""Merges the routers of all machines, and writes each as a group of units; see synod-from-keepalived(7).

A group is a target that has the placement and the addresses, and a service for each state that has notify
scripts. Each tracked script, process or interface is a check of the nodes. The target tests it in Where=, or
with a weight in Prefer=.
"""

import re
import shlex
import zlib
from collections.abc import Mapping
from itertools import zip_longest
from pathlib import Path
from typing import Final

from synod.base.ids import node_name
from synod.config.secrets import has_password
from synod.config.terms import parse_command
from synod.importers.keepalived.forecast import Election, Translation
from synod.importers.keepalived.routers import Check, Command, Router, State, interpret
from synod.importers.keepalived.syntax import read
from synod.importers.result import Result
from synod.model.attributes import FAILED, PASSED, is_attribute_name

_NAME_LENGTH_MAX: Final = 58
"""With the prefix "vrrp-", the longest name of an attribute."""
_OVERLAP: Final = "AllowOverlap=yes"
"""As in VRRP, a node takes over when it hears no other, without a quorum or a proof."""
_NO_PROBE: Final = "Environment=SYNOD_PROBE_MSEC=0"
"""A holder that a packet filter has cut off keeps its address, and still answers ARP requests for it."""
_ENTER: Final = "systemctl --no-block start"
"""keepalived does not wait for a script. Some scripts wait for the new master, so a move must not wait."""
_SERVICE: Final = ("[Service]", "Type=oneshot", "RemainAfterExit=yes")


def translate(files: Mapping[str, Path]) -> Translation:
    """Translate the keepalived.conf of each node. A single file may have the node name "", for all nodes.

    Raises ConfigError with the file and line, or OSError if a file cannot be read.
    """
    result = Translation()
    groups: dict[tuple[str, ...], dict[str, Router]] = {}
    holders: dict[str, Router] = {}
    for host, path in files.items():
        node = node_name(host)
        for router in interpret(read(path, host, files, result), result):
            # The names are local to a machine, and one id may be in use on several networks.
            identity = tuple(sorted(router.addresses or router.ids))
            first = groups.setdefault(identity, {}).setdefault(node, router)
            if first is not router:
                raise router.at.error(f"{router.at.value()} duplicates {first.at.value()}; remove either")
            for host in (address.partition("-")[0] for address in router.addresses):
                first = holders.setdefault(host, router)
                if first.addresses.keys() != router.addresses.keys():
                    raise router.at.error(
                        f"{host} has another prefix length, or moves with other addresses, "
                        f"at {first.at.file}:{first.at.line}; make the two agree"
                    )
    for routers in groups.values():
        group = _Group(routers, result)
        group.write()
        addresses = [f"synod-address@{one}.service" for one in group.first.addresses]
        result.elections.append(Election(routers=group.routers, units=addresses or [group.target]))
    result.normalize()
    return result


class _Group:
    def __init__(self, routers: dict[str, Router], result: Result) -> None:
        self.routers = dict(sorted(routers.items(), key=lambda item: (-item[1].priority, item[0])))
        """By node, with the highest priority first."""
        self.result = result
        self.first = next(iter(self.routers.values()))
        self.name = f"vrrp-{_plain(self.first.at.value())}"
        self.target = f"{self.name}.target"
        self.required: dict[str, str] = {}
        """Each Where= line of the target -> a shell command that succeeds if the node meets it now."""

    def write(self) -> None:
        checks: dict[str, dict[str, Check]] = {}
        for node, router in self.routers.items():
            for name, check in router.checks.items():
                checks.setdefault(name, {})[node] = check
        lines = [*self._head("Virtual Router"), "[X-Synod]", _OVERLAP]
        lines += [*map(self._address, self.first.addresses), *self._placement()]
        for name, by_node in checks.items():
            lines += [] if self._is_watched(name, by_node) else self._check(name, by_node)
        self._file(self.target, [*lines, *self._notify()])
        what = f"{self.name}: gets {_OVERLAP}, so as with keepalived a partition can leave it on two nodes"
        self.result.changed.append(
            self.first.at.remark(what, "to rule that out, remove the key from its units")
        )
        self.result.commands.append(f"synodctl start {self.target}")

    def _placement(self) -> list[str]:
        at, name = self.first.at, self.first.at.value()
        if "" in self.routers:
            lines = [f"Prefer=@{self.name}:1"]
            command = f'synodctl set-attribute "$(hostname -s)" {self.name} {self.first.priority}'
            self.result.commands.append(command)
            what = f"{name}: may run on every node, and the attribute {self.name} is a node's priority"
            self.result.changed.append(at.remark(what, "set it on each, or import all as NODE=FILE"))
        else:
            scores = " ".join(f"{node}:{router.priority}" for node, router in self.routers.items())
            lines = [f"Nodes={' '.join(self.routers)}", f"Prefer={scores}"]
            if len(self.routers) == 1:
                what = f"{name}: only one of the imported nodes has it, so it cannot fail over"
                self.result.changed.append(at.remark(what, "specify NODE=FILE for every machine"))
        failback = f"Failback={'yes' if self.first.preempts else 'no'}"
        for router in list(self.routers.values())[1:-1]:  # the last node has nobody to preempt
            if router.preempts != self.first.preempts:
                what = f"{router.at.value()}: gets {failback} from the node with the highest priority"
                self.result.changed.append(router.at.remark(what))
        lines.append(failback)
        if self.first.preempts and self.first.preempt_delay_sec:
            lines.append(f"FailbackDelaySec={self.first.preempt_delay_sec}")
        for router in list(self.routers.values())[1:]:
            if self.first.preempts and router.preempt_delay_sec != self.first.preempt_delay_sec:
                what = f"{router.at.value()}: gets the preempt_delay of the node with the highest priority"
                self.result.changed.append(router.at.remark(what))
        # The default stickiness would cancel a difference of 1, as between the usual 101 and 100.
        return [*lines, "Stickiness=0"]

    def _is_watched(self, name: str, checks: dict[str, Check]) -> bool:
        """Whether the check is for the link of an address, which synod-address@ watches by itself."""
        return all(
            name in [f"link-{one}" for one in self.routers[node].addresses.values()]
            and not (check.is_reversed or check.weight)
            for node, check in checks.items()
        )

    def _check(self, name: str, checks: dict[str, Check]) -> list[str]:
        """Write the unit of a check, and return the target's lines for it. ``checks`` are by node."""
        first = next(iter(checks.values()))
        for one in checks.values():
            if _timing(one) != _timing(first):
                what = (
                    f"{one.at.words[0]}: gets the interval, timeout, rise and fall of {next(iter(checks))}"
                )
                self.result.changed.append(one.at.remark(what))
        command = self._select({node: one.command for node, one in checks.items()})
        try:
            health = parse_command(shlex.join(command).replace("%", "%%"))
        except ValueError as error:
            raise first.at.error(f"{first.at.words[0]}: {error}") from None
        attribute = _shortened(f"{self.name}-{_plain(name)}")
        terms = {node: _term(attribute, one) for node, one in checks.items()}
        is_common = len(terms) == len(self.routers) and len(set(terms.values())) == 1
        local = []
        if is_common and not first.weight:
            test = shlex.join(("timeout", str(first.timeout_sec), *command))
            self.required[_term(attribute, first)] = f"! {test}" if first.is_reversed else test
            if self._has(State.FAULT):  # for a node that is unfit from its boot on
                local = [f"{key}={self._unit(State.FAULT)}" for key in ("Wants", "Before")]
        lines = [*self._head(f"Check {_plain(name)} of", *local), "[X-Synod]", "Instances=all"]
        lines += [] if "" in checks else [f"Nodes={' '.join(checks)}"]
        self._file(
            f"{attribute}.target",
            [*lines, f"NodeCheck={attribute}", f"HealthCheck={health}", *_timing(first)],
        )
        if is_common:
            return [f"Wants={attribute}.target", _term(attribute, first)]
        return [f"Wants={attribute}.target", *(_term(attribute, one, node) for node, one in checks.items())]

    def _address(self, address: str) -> str:
        """Write the drop-in of an address, and return the target's line for it."""
        unit, lines = f"synod-address@{address}.service", ["[Service]", _NO_PROBE]
        if refresh_sec := min(filter(None, (one.refresh_sec for one in self.routers.values())), default=0):
            lines.append(f"Environment=SYNOD_ANNOUNCE_SEC={refresh_sec}")
        self._file(f"{unit}.d/50-keepalived.conf", lines)
        interface, *others = {router.addresses[address] for router in self.routers.values()}
        line = f"Address={address.replace('-', '/')}"
        if interface and not others:
            return f"{line}@{interface}"
        what = f"{unit}: the nodes name no common interface, so each takes the one in that network"
        hint = "on a node that has none, set SYNOD_INTERFACE in a drop-in"
        self.result.changed.append(self.first.at.remark(what, hint))
        return line

    def _notify(self) -> list[str]:
        """Write the units of the notify scripts, if any, and return the target's lines for them."""
        if not any(map(self._has, State)):
            return []
        master, standby = f"{self.name}-notify.service", f"{self.name}-standby.service"
        conditions = {}
        if self._has(State.BACKUP):
            conditions[State.BACKUP] = f"! systemctl is-active {master} | grep -qxE 'active|activating'"
        if self._has(State.FAULT) and self.required:
            conditions[State.FAULT] = f"! {{ {' && '.join(self.required.values())}; }}"
        units = {state: self._unit(state) for state in conditions}
        backup, fault = units.get(State.BACKUP), units.get(State.FAULT)
        for state, condition in conditions.items():
            # A script may start a daemon, which has to outlive it.
            lines = ["[Service]", "Type=oneshot", "KillMode=process", f"ExecCondition={_shell(condition)}"]
            lines += [*_end(backup if state is State.FAULT else None), *self._exec("Start", state)]
            self._file(units[state], [*self._head(f"{state} Scripts of"), *lines])
        lines = [*_end(backup, fault), *self._exec("Start", State.MASTER), *self._exec("Stop", State.STOP)]
        if backup and fault:
            enter = f"systemctl -q is-active {standby} && {_ENTER} {backup}"
            lines.append(f"ExecStopPost=-{_shell(enter)}")
        elif backup:
            lines.append(f"ExecStopPost=-{_ENTER} {backup}")
        follows = [f"{key}={self.target}" for key in ("Requires", "After", "ColocateWith")]
        lines += ["", "[X-Synod]", _OVERLAP, *follows]
        self._file(master, [*self._head("Notify Scripts of"), *_SERVICE, *lines])
        if not units:
            return [f"Wants={master}", f"Before={master}"]
        lines = [*_end(fault), f"ExecStart=-{_ENTER} {backup}"] if backup else []
        lines += [f"ExecStop=-{_ENTER} {fault}"] if fault else []
        lines += ["", "[X-Synod]", "Instances=all"]
        lines += [] if "" in self.routers else [f"Nodes={' '.join(self.routers)}"]
        self._file(standby, [*self._head("Fit Node of"), *_SERVICE, *lines, *self.required])
        return [f"Wants={master} {standby}", f"Before={master} {standby}"]

    def _has(self, state: State) -> bool:
        return any(one.scripts[state] for one in self.routers.values())

    def _unit(self, state: State) -> str:
        return f"{self.name}-{state.lower()}.service"

    def _exec(self, step: str, state: State) -> list[str]:
        """Return the lines that run the scripts of a state. keepalived ignores their exit status."""
        lists = [one.scripts[state] for one in self.routers.values()]
        return [
            f"Exec{step}=-{_exec_line(self._select(dict(zip(self.routers, commands, strict=True))))}"
            for commands in zip_longest(*lists, fillvalue=("true",))
        ]

    def _select(self, commands: dict[str, Command]) -> Command:
        """Return a command that runs each node's own command, because all nodes get the same files."""
        if len(set(commands.values())) == 1:
            return next(iter(commands.values()))
        cases = " ".join(f"{node}) exec {shlex.join(one)};;" for node, one in commands.items())
        return (
            "sh",
            "-c",
            f"case $(hostname -s | tr A-Z a-z) in {cases} *) echo unknown host name; exit 1;; esac",
        )

    def _head(self, title: str, *more: str) -> list[str]:
        description = f"Description={title} {self.name.removeprefix('vrrp-')}"
        return ["[Unit]", description, "Documentation=man:synod-from-keepalived(7)", *more, ""]

    def _file(self, name: str, lines: list[str]) -> None:
        if (path := f"etc/systemd/system/{name}") in self.result.files:
            raise self.first.at.error(f"two units would be named {name}; rename an instance or a script")
        self.result.files[path] = "\n".join([*lines, ""])
        if any(map(has_password, lines)):  # in the command line of a script
            self.result.private.add(path)


def _plain(name: str) -> str:
    return re.sub(r"[^A-Za-z0-9_.-]", "_", name)[:_NAME_LENGTH_MAX]


def _shortened(attribute: str) -> str:
    """Return a name that fits into an attribute, and still differs from the others."""
    if is_attribute_name(attribute):
        return attribute
    return f"{attribute[: _NAME_LENGTH_MAX - 4]}-{zlib.crc32(attribute.encode()):08x}"


def _timing(check: Check) -> list[str]:
    values = {
        "IntervalSec": check.interval_sec,
        "TimeoutSec": check.timeout_sec,
        "Threshold": check.fall,
        "Rise": check.rise,
    }
    return [f"HealthCheck{key}={value}" for key, value in values.items()]


def _term(attribute: str, check: Check, node: str = "") -> str:
    """Return the line by which a result counts as in keepalived.conf(5): on one node, or else on all.

    A positive weight is added while the check passes, and a negative one while it does not. "reverse"
    changes the sign. Without a weight, the wrong result rules the node out.
    """
    provided, wanted = f"name={node}&" if node else "", FAILED if check.is_reversed else PASSED
    if check.weight:
        score = -check.weight if check.is_reversed else check.weight
        return f"Prefer={provided}{attribute}{'=' if check.weight > 0 else '!='}{PASSED}:{score}"
    return f"Prefer={provided}{attribute}!={wanted}:-INFINITY" if node else f"Where={attribute}={wanted}"


def _end(*units: str | None) -> list[str]:
    """Return the line that ends the scripts of the previous state, which would undo those of the new one."""
    return [f"ExecStart=-systemctl stop {' '.join(filter(None, units))}"] if any(units) else []


def _shell(script: str) -> str:
    return _exec_line(("sh", "-c", script))


def _exec_line(command: Command) -> str:
    """Quote a command as systemd.service(5) requires, so that nothing in it is expanded."""
    words = (
        word if shlex.quote(word) == word else '"' + re.sub(r'["\\]', r"\\\g<0>", word) + '"'
        for word in command
    )
    return " ".join(words).replace("%", "%%").replace("$", "$$")
