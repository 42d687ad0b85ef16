# SPDX-License-Identifier: LGPL-2.1-or-later
"""Merges the routers of all machines, and writes each as a group of units; see synod-from-keepalived(7).

A group consists of a target that has the placement, the unweighted checks, the addresses, the notify scripts
and the weighted checks, in this order. So an address needs the unweighted checks, while a weighted check
can only take it along to another node. The addresses do not wait for each other.
"""

import re
import shlex
from collections.abc import Mapping
from itertools import zip_longest
from pathlib import Path
from typing import Final

from synod.config.secrets import has_password
from synod.config.terms import parse_command
from synod.importers.keepalived.routers import Check, Command, Router, interpret
from synod.importers.keepalived.syntax import read
from synod.importers.result import Result

_NAME_LENGTH_MAX: Final = 58
"""With the prefix "vrrp-", the longest name of an attribute."""
_RETRY_SEC: Final = 20
"""How long a node is ruled out after an unweighted check has failed; the same as in synod-address@."""
_WEIGHTED_RETRY_SEC: Final = 60
"""The same for a weighted check. It is longer because each new attempt moves an address that is up."""
_OVERLAP: Final = "AllowOverlap=yes"
"""As in VRRP, a node takes over when it hears no other, without a quorum or a proof."""
_NO_PROBE: Final = "Environment=SYNOD_PROBE_MSEC=0"
"""A holder that a packet filter has cut off keeps its address, and still answers ARP requests for it."""
_SERVICE: Final = ("[Service]", "Type=oneshot", "RemainAfterExit=yes")


def translate(files: Mapping[str, Path]) -> Result:
    """Translate the keepalived.conf of each node. A single file may have the node name "", for all nodes.

    Raises ConfigError with the file and line, or OSError if a file cannot be read.
    """
    result = Result()
    groups: dict[tuple[str, ...], dict[str, Router]] = {}
    holders: dict[str, Router] = {}
    for node, path in files.items():
        for router in interpret(read(path, node, files, result), result):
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
        _Group(routers, result).write()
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
        self.required = [self.target]
        """The units that the next one requires and comes after."""
        self.members: list[str] = []

    def write(self) -> None:
        checks: dict[tuple[str, bool], dict[str, Check]] = {}
        for node, router in self.routers.items():
            for name, check in router.checks.items():
                checks.setdefault((name, bool(check.weight)), {})[node] = check
        for (name, is_weighted), by_node in checks.items():
            if not is_weighted and not self._is_watched(name, by_node):
                self.required = [self._check(name, by_node)]
        self.required = [self._address(address) for address in self.first.addresses] or self.required
        self._notify()
        for (name, is_weighted), by_node in checks.items():
            if is_weighted and self._weigh(by_node):
                self._check(f"weighted-{name}", by_node)
        lines = [*self._head("Virtual Router"), "[X-Synod]", _OVERLAP, *self._placement()]
        lines += [f"{key}={unit}" for key in ("Wants", "Before") for unit in self.members]
        self._file(self.target, lines)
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
        # The default stickiness would cancel a difference of 1, as between the usual 101 and 100.
        return [*lines, failback, "Stickiness=0"]

    def _is_watched(self, name: str, checks: dict[str, Check]) -> bool:
        """Whether the check is for the link of an address, which synod-address@ watches by itself."""
        return all(
            name in [f"link-{one}" for one in self.routers[node].addresses.values()]
            and not check.is_reversed
            for node, check in checks.items()
        )

    def _weigh(self, checks: dict[str, Check]) -> bool:
        """Return whether a failure of this weighted check alone lets another node preempt, and report it."""

        def best(router: Router) -> int:
            weights = [(one.weight, one.is_reversed) for one in router.checks.values()]
            gains = [abs(weight) for weight, is_reversed in weights if (weight > 0) != is_reversed]
            return router.priority + sum(gains)

        moves = (
            self.first.preempts
            if "" in self.routers
            else any(
                other.preempts and 0 <= best(self.routers[node]) - best(other) < abs(check.weight)
                for node, check in checks.items()
                for name, other in self.routers.items()
                if name != node
            )
        )
        for check in checks.values():
            what = f"{check.at.words[0]} weight {check.weight}"
            if moves:
                what += f": a failure moves {self.name} to the next node, whatever the priorities are"
                self.result.changed.append(check.at.remark(what, "it does not move back after a recovery"))
            else:
                what += ": its failure alone lets no other node preempt"
                self.result.dropped.append(check.at.remark(what, "for a failover, remove the weight"))
        return moves

    def _check(self, name: str, checks: dict[str, Check]) -> str:
        first = next(iter(checks.values()))
        for one in checks.values():
            if _timing(one) != _timing(first):
                what = f"{one.at.words[0]}: gets the interval, timeout and fall of {next(iter(checks))}"
                self.result.changed.append(one.at.remark(what))
        command = self._select(
            {
                node: ("sh", "-c", f"! {shlex.join(one.command)}") if one.is_reversed else one.command
                for node, one in checks.items()
            }
        )
        try:
            health = parse_command(shlex.join(command).replace("%", "%%"))
        except ValueError as error:
            raise first.at.error(f"{first.at.words[0]}: {error}") from None
        if first.weight:
            start, retry_sec = ["ExecStart=true"], _WEIGHTED_RETRY_SEC
        else:
            start = [f"ExecStart={_exec_line(command)}", f"TimeoutStartSec={first.timeout_sec}"]
            retry_sec = _RETRY_SEC
            if self.first.preempts:
                what = f"{name.partition('-')[2]}: {self.name} does not move back after a recovery"
                self.result.changed.append(first.at.remark(what, f"run 'synodctl move {self.target}'"))
        unit = f"{self.name}-{_plain(name)}.service"
        self._file(
            unit,
            [
                *self._head(f"Check {_plain(name)} of"),
                *_SERVICE,
                *start,
                "TimeoutStopSec=1",
                "",
                *self._follow(unit),
                f"HealthCheck={health}",
                *_timing(first),
                "FailureLimit=1",
                f"FailureExpireSec={retry_sec}",
            ],
        )
        return unit

    def _address(self, address: str) -> str:
        unit, lines = f"synod-address@{address}.service", ["[Service]", _NO_PROBE]
        interface, *others = {router.addresses[address] for router in self.routers.values()}
        if interface and not others:
            lines.append(f"Environment=SYNOD_INTERFACE={interface}")
        else:
            what = f"{unit}: the nodes name no common interface, so each takes the one in that network"
            hint = "on a node that has none, set SYNOD_INTERFACE in a drop-in"
            self.result.changed.append(self.first.at.remark(what, hint))
        self._file(f"{unit}.d/50-keepalived.conf", [*lines, "", *self._follow(unit)])
        return unit

    def _notify(self) -> None:
        routers = self.routers.values()
        scripts = {"Start": [one.on_start for one in routers], "Stop": [one.on_stop for one in routers]}
        lines = [  # keepalived ignores the exit status
            f"Exec{step}=-{_exec_line(self._select(dict(zip(self.routers, commands, strict=True))))}"
            for step, lists in scripts.items()
            for commands in zip_longest(*lists, fillvalue=("true",))
        ]
        if lines:
            unit = f"{self.name}-notify.service"
            self._file(unit, [*self._head("Notify Scripts of"), *_SERVICE, *lines, "", *self._follow(unit)])
            self.required = [unit]

    def _select(self, commands: dict[str, Command]) -> Command:
        """Return a command that runs each node's own command, because all nodes get the same files."""
        commands = {node: commands.get(node, ("true",)) for node in self.routers}
        if len(set(commands.values())) == 1:
            return next(iter(commands.values()))
        cases = " ".join(f"{node}) exec {shlex.join(one)};;" for node, one in commands.items())
        return ("sh", "-c", f"case $(hostname -s) in {cases} *) echo unknown host name; exit 1;; esac")

    def _follow(self, unit: str) -> list[str]:
        """Add a unit to the group, and return its annotation."""
        self.members.append(unit)
        needs = [f"{key}={one}" for key in ("Requires", "After") for one in self.required]
        return ["[X-Synod]", _OVERLAP, *needs, f"ColocateWith={self.target}"]

    def _head(self, title: str) -> list[str]:
        description = f"Description={title} {self.name.removeprefix('vrrp-')}"
        return ["[Unit]", description, "Documentation=man:synod-from-keepalived(7)", ""]

    def _file(self, name: str, lines: list[str]) -> None:
        if (path := f"etc/systemd/system/{name}") in self.result.files:
            raise self.first.at.error(f"two units would be named {name}; rename an instance or a script")
        self.result.files[path] = "\n".join([*lines, ""])
        if any(map(has_password, lines)):  # in the command line of a script
            self.result.private.add(path)


def _plain(name: str) -> str:
    return re.sub(r"[^A-Za-z0-9_.-]", "_", name)[:_NAME_LENGTH_MAX]


def _timing(check: Check) -> list[str]:
    values = {"IntervalSec": check.interval_sec, "TimeoutSec": check.timeout_sec, "Threshold": check.fall}
    return [f"HealthCheck{key}={value}" for key, value in values.items()]


def _exec_line(command: Command) -> str:
    """Quote a command as systemd.service(5) requires, so that nothing in it is expanded."""
    words = (
        word if shlex.quote(word) == word else '"' + re.sub(r'["\\]', r"\\\g<0>", word) + '"'
        for word in command
    )
    return " ".join(words).replace("%", "%%").replace("$", "$$")
