# SPDX-License-Identifier: LGPL-2.1-or-later
"""Interprets one machine's statements as keepalived does, and reports those that have no translation."""

import ipaddress
import math
import re
import shlex
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Final

from synod.early.address.settings import ANNOUNCE_SEC_MAX
from synod.importers.keepalived.syntax import Statement, split_script
from synod.importers.result import Result

OWNER: Final = 255
"""The priority of the owner of an address (RFC 5798)."""
_PRIORITY: Final = 100
"""keepalived's default."""
_WEIGHT_MAX: Final = 254
_SECONDS_MAX: Final = 4294
"""keepalived's limit for the interval of a script."""
_FALL_MAX: Final = 1000
"""The limit of HealthCheckThreshold= and HealthCheckRise=."""
_DELAY_SEC_MAX: Final = 1000
"""keepalived's limit for preempt_delay."""
_PROCESS_DELAY_SEC_MAX: Final = _FALL_MAX - 1
_PROCESSES_MAX: Final = 65535
"""keepalived's limit for the quorum of a tracked process."""
_PROBE_TIMEOUT_SEC: Final = 10
"""For links and processes, the default of health checks: a busy machine must not look like a failure."""
_PROTOCOL: Final = re.compile(
    r"(virtual_)?router_id|advert_int|authentication|(vrrp_)?(version|skip_check_adv_addr)"
    r"|(vrrp_)?(unicast|mcast|check_unicast|lower_prio|higher_prio)_.*"
)
_DEFINITIONS: Final = {"script": "vrrp_script", "process": "vrrp_track_process"}
"""KIND -> the keyword that defines what track_KIND names."""
_HINTS: Final = {
    r"virtual_server.*|lvs_.*": "Synod balances no load, so keep this in keepalived",
    r"virtual_(routes|rules)": "run ip(8) in a unit that follows the address",
    r"static_.*": "move it to the network configuration",
    r"smtp_.*|notification_email.*|.*notify.*": "see synod-event@.service(8)",
    r"(vrrp_)?track_(file|bfd)": "write it as a vrrp_script, and import again",
    r"use_vmac.*|vmac_.*|use_ipvlan": "the address uses the MAC address of its current node",
    r"(vrrp_)?(garp|gna)_.*": "an address is announced four times within five seconds",
    r"enable_script_security": "make sure that only root can change the scripts",
    r"no_accept|vrrp_strict|strict_mode": "the node accepts packets for the address, so check the firewall",
}
_FAULT_HINT: Final = "a master enters BACKUP if it loses its link, or fails a check without a quorum"

Command = tuple[str, ...]
"""A program and its arguments."""


class State(StrEnum):
    """The states of a router, as its notify scripts name them."""

    MASTER = "MASTER"
    BACKUP = "BACKUP"
    FAULT = "FAULT"
    STOP = "STOP"


@dataclass(frozen=True, slots=True, kw_only=True)
class Check:
    """A tracked script, process or interface."""

    at: Statement
    command: Command
    weight: int = 0
    is_reversed: bool = False
    interval_sec: int = 1
    timeout_sec: int = 1
    fall: int = 1
    rise: int = 1


@dataclass(slots=True, kw_only=True)
class Router:
    """What moves as a whole, as one machine sees it: a sync group, or an instance that is in no group."""

    at: Statement
    priority: int = _PRIORITY
    preempts: bool = True
    preempt_delay_sec: int = 0
    refresh_sec: int = 0
    """The interval at which the addresses are announced; 0 if they are not."""
    ids: list[str] = field(default_factory=list)
    """The virtual_router_id of each instance."""
    addresses: dict[str, str] = field(default_factory=dict)
    """ADDRESS-PREFIXLEN -> interface, or "" if none is named."""
    checks: dict[str, Check] = field(default_factory=dict)
    """By "script-NAME", "process-NAME" or "link-NAME"."""
    scripts: dict[State, list[Command]] = field(default_factory=lambda: {one: [] for one in State})
    """What runs when the machine enters a state."""


def interpret(top: Statement, result: Result) -> list[Router]:
    """Return a machine's routers, and add remarks to ``result``. Changes ``top``. Raises ConfigError."""
    instances = _by_name(top.take("vrrp_instance"))
    if not instances:
        raise top.error("no vrrp_instance; specify keepalived.conf, with its included files beside it")
    machine = _Machine(top, result)
    groups = [machine.group(one, instances) for one in _by_name(top.take("vrrp_sync_group")).values()]
    routers = [*groups, *map(machine.instance, instances.values())]
    for one in machine.unused.values():
        result.dropped.append(one.remark(f"{one.words[0]} {one.value()}: nothing tracks it"))
    machine.report_rest(top)
    return routers


class _Machine:
    def __init__(self, top: Statement, result: Result) -> None:
        self.changed, self.dropped = result.changed, result.dropped
        top.block = [*top.take_entries("global_defs"), *top.block]
        self.user = one.words[1:3] if (one := top.take_last("script_user")) else []
        self.refresh_sec = _refresh_sec(top, "vrrp_garp_master_refresh", 0)
        self.unused = {
            f"{kind}-{name}": one
            for kind, keyword in _DEFINITIONS.items()
            for name, one in _by_name(top.take(keyword)).items()
        }
        self.defined: dict[str, Check] = {}

    def report_rest(self, statement: Statement) -> None:
        """Report what is left in a block, without the arguments, which may be passwords."""
        protocol = []
        for one in statement.block:
            if _PROTOCOL.fullmatch(keyword := one.words[0]):
                protocol.append(one)
            else:
                hint = next((text for key, text in _HINTS.items() if re.fullmatch(key, keyword)), "")
                self.dropped.append(one.remark(f"{keyword}: not translated", hint))
        if protocol:
            names = ", ".join(one.words[0] for one in protocol)
            self.dropped.append(protocol[0].remark(f"{names}: not needed without VRRP"))

    def instance(self, at: Statement) -> Router:
        router = Router(at=at, ids=[one.value() for one in at.block if one.words[0] == "virtual_router_id"])
        is_master = (one := at.take_last("state")) is not None and one.value() == "MASTER"
        if one := at.take_last("priority"):
            router.priority = one.number(1, OWNER)
        elif is_master:
            router.priority = OWNER
        if (one := at.take_last("preempt", "nopreempt")) and one.words[0] == "nopreempt":
            router.preempts = is_master or router.priority == OWNER
            if router.preempts:
                what = "nopreempt: keepalived ignores it with state MASTER or priority 255"
                self.dropped.append(one.remark(what))
        router.preempt_delay_sec = self._preempt_delay_sec(at, is_master=is_master)
        router.refresh_sec = _refresh_sec(at, "garp_master_refresh", self.refresh_sec)
        primary = at.take_last("interface")
        interface = _interface(primary, 1) if primary else ""
        for entry in at.take_entries("virtual_ipaddress", "virtual_ipaddress_excluded"):
            self._address(router, entry, interface)
        if primary and interface not in router.addresses.values() and not at.take("dont_track_primary"):
            router.checks[f"link-{interface}"] = _link_check(primary, 1)
        self._track(router)
        self._notify(router, "INSTANCE", router.priority)
        self.report_rest(at)
        return router

    def _preempt_delay_sec(self, at: Statement, *, is_master: bool) -> int:
        if not (one := at.take_last("preempt_delay")):
            return 0
        if is_master:
            self.dropped.append(one.remark("preempt_delay: keepalived ignores it with state MASTER"))
            return 0
        return _seconds(one, _DELAY_SEC_MAX)

    def group(self, at: Statement, instances: dict[str, Statement]) -> Router:
        """Merge the members of a sync group, and remove them from ``instances``."""
        members = []
        for entry in at.take_entries("group"):
            for name in entry.words:
                if name not in instances:
                    raise entry.error(f"{name} is no vrrp_instance, or is already in a group; remove it")
                members.append(self.instance(instances.pop(name)))
        if not members:
            raise at.error(f"vrrp_sync_group {at.value()} has no members; list them in 'group'")
        router = Router(at=at, priority=members[0].priority, preempts=members[0].preempts)
        keeps_weights = bool(at.take("sync_group_tracking_weight", "global_tracking"))
        for member in members:
            if (member.priority, member.preempts) != (router.priority, router.preempts):
                what = f"{member.at.value()}: gets the priority and preemption of {members[0].at.value()}"
                self.changed.append(member.at.remark(what))
            router.ids += member.ids
            router.preempt_delay_sec = max(router.preempt_delay_sec, member.preempt_delay_sec)
            router.refresh_sec = min(filter(None, (router.refresh_sec, member.refresh_sec)), default=0)
            router.addresses |= member.addresses
            for state in State:
                router.scripts[state] += member.scripts[state]
            for name, check in member.checks.items():
                if check.weight and not keeps_weights and name.startswith("script-"):
                    # tools/findings/keepalived-sync-group-ignores-weighted-script.sh
                    what = f"{check.at.words[0]}: keepalived ignores a weighted script of a group's member"
                    self.dropped.append(check.at.remark(what, "track it in the vrrp_sync_group"))
                else:
                    is_cleared = name.startswith("link-") and not keeps_weights
                    self._add(router, name, replace(check, weight=0) if is_cleared else check)
        self._track(router)
        self._notify(router, "GROUP", 0)
        self.report_rest(at)
        return router

    def _address(self, router: Router, entry: Statement, interface: str) -> None:
        text, *options = entry.words
        if "dev" in options:
            index = options.index("dev")
            interface = _interface(entry, index + 2)
            del options[index : index + 2]
        if not _is_host(text):
            raise entry.error(f"{text} is not the address of a host; write it as in 192.0.2.10/24")
        router.addresses[ipaddress.ip_interface(text).with_prefixlen.replace("/", "-")] = interface
        if options:
            self.dropped.append(entry.remark(f"{' '.join(options)}: {text} is added without these options"))

    def _track(self, router: Router) -> None:
        for entry in router.at.take_entries("track_interface"):
            self._add(router, f"link-{entry.words[0]}", self._weigh(_link_check(entry, 0), entry, 1))
        for kind, keyword in _DEFINITIONS.items():
            for entry in router.at.take_entries(f"track_{kind}"):
                if (name := f"{kind}-{entry.words[0]}") in self.unused:
                    read = self._script if kind == "script" else self._process
                    self.defined[name] = read(self.unused.pop(name))
                check = self.defined.get(name)
                if check is None or check.at.order > entry.order:
                    what = f"keepalived ignores it, because no {keyword} of this name precedes it"
                    self.dropped.append(entry.remark(f"{entry.words[0]}: {what}"))
                else:
                    self._add(router, name, self._weigh(replace(check, at=entry), entry, 1))

    def _add(self, router: Router, name: str, check: Check) -> None:
        if router.priority == OWNER:  # its priority cannot change, so keepalived clears the weights
            check = replace(check, weight=0)
        first = router.checks.setdefault(name, check)
        if (first.weight, first.is_reversed) != (check.weight, check.is_reversed):
            self.dropped.append(check.at.remark(f"{check.at.words[0]}: already tracked with another weight"))

    def _weigh(self, check: Check, at: Statement, index: int) -> Check:
        """Apply "weight N [reverse]", which may begin at the word ``index``."""
        rest = at.words[index:]
        if rest[:1] == ["weight"]:
            check, rest = replace(check, weight=at.number(-_WEIGHT_MAX, _WEIGHT_MAX, index + 1)), rest[2:]
            if rest in (["reverse"], ["noreverse"], ["no_reverse"]):
                return replace(check, is_reversed=rest == ["reverse"])
        if rest:
            self.dropped.append(at.remark(f"{' '.join(rest)}: not an option of {at.words[0]}"))
        return check

    def _script(self, at: Statement) -> Check:
        if not (script := at.take_last("script")):
            raise at.error(f"vrrp_script {at.value()} has no command; add a line 'script'")
        if script.words[2:]:
            what = "script: keepalived ignores the words after the first"
            self.dropped.append(script.remark(what, "put the whole command in quotes"))
        command = self._command(script, one.words[1:3] if (one := at.take_last("user")) else [])
        interval = max(one.number(0, _SECONDS_MAX), 1) if (one := at.take_last("interval")) else 1
        timeout = max(one.number(0, _SECONDS_MAX), 1) if (one := at.take_last("timeout")) else interval
        fall = one.number(1, _FALL_MAX) if (one := at.take_last("fall")) else 1
        check = Check(at=at, command=command, interval_sec=interval, timeout_sec=timeout, fall=fall)
        if one := at.take_last("rise"):
            check = replace(check, rise=one.number(1, _FALL_MAX))
        at.take("init_fail")  # every node is unfit until it has passed
        if one := at.take_last("weight"):
            check = self._weigh(check, one, 0)
        self.report_rest(at)
        return check

    def _process(self, at: Statement) -> Check:
        # Zombies do not count. keepalived is told of each change by the kernel; this check polls.
        command: Command = ("pgrep", "--count", "--runstates=D,R,S,T,t", *_process_pattern(at))
        least = one.number(1, _PROCESSES_MAX) if (one := at.take_last("quorum")) else 1
        most = one.number(0, _PROCESSES_MAX) if (one := at.take_last("quorum_max")) else None
        if (least, most) != (1, None):
            test = f"[ $n -ge {0 if most == 0 else least} ]" + (
                "" if most is None else f" && [ $n -le {most} ]"
            )
            command = ("sh", "-c", f"n=$({shlex.join(command)}); {test}")
        both = _seconds(one, _PROCESS_DELAY_SEC_MAX) if (one := at.take_last("delay")) else 0
        fall, rise = (
            1 + (_seconds(one, _PROCESS_DELAY_SEC_MAX) if (one := at.take_last(keyword)) else both)
            for keyword in ("terminate_delay", "fork_delay")
        )
        check = Check(at=at, command=command, timeout_sec=_PROBE_TIMEOUT_SEC, fall=fall, rise=rise)
        if one := at.take_last("weight"):
            check = self._weigh(check, one, 0)
        what = f"vrrp_track_process {at.value()}: is checked once a second with pgrep(1)"
        self.changed.append(at.remark(what, "install procps on all nodes"))
        self.report_rest(at)
        return check

    def _notify(self, router: Router, kind: str, priority: int) -> None:
        at = router.at
        named = {state: one for state in State if (one := at.take_last(f"notify_{state.lower()}"))}
        commands = {state: self._command(one, one.words[2:4]) for state, one in named.items()}
        general = at.take_last("notify")
        command = self._command(general, general.words[2:4]) if general else ()
        for state in (State.MASTER, State.BACKUP, State.FAULT):
            router.scripts[state] += [commands[state]] if state in commands else []
            router.scripts[state] += [(*command, kind, at.value(), state, str(priority))] if command else []
        if general:
            self.changed.append(general.remark("notify: never gets STOP", _FAULT_HINT))
        # A unit is not told why it stops. Without notify_backup, another script has to undo notify_master.
        undo = next((state for state in (State.BACKUP, State.FAULT, State.STOP) if state in named), None)
        if undo and undo is not State.BACKUP:
            router.scripts[State.STOP].append(commands[undo])
            what = f"{named[undo].words[0]}: runs whenever the node gives up {at.value()}"
            self.changed.append(named[undo].remark(what))
        elif one := named.get(State.FAULT):
            self.changed.append(one.remark("notify_fault: runs only for a failed check", _FAULT_HINT))
        if (one := named.get(State.STOP)) and undo is not State.STOP:
            self.dropped.append(one.remark("notify_stop: not translated", "see synod-event@.service(8)"))

    def _command(self, at: Statement, user: list[str]) -> Command:
        words = split_script(at)
        if words[0].startswith("<"):  # keepalived gives this to a shell; only bash has /dev/tcp
            words = ["bash", "-c", at.value()]
        elif not re.fullmatch(r"/.+|\w[^/=]*", words[0]):
            raise at.error(f"{at.words[0]}: write the absolute path of '{words[0]}'")
        elif any(re.match(r"[|&;]+$|[12&]?>", word) for word in words):
            what = f"{at.words[0]}: keepalived uses no shell, so pipes and redirections remain arguments"
            self.changed.append(at.remark(what, "write sh -c '...' if they should work"))
            words = ["sh", "-c", f'exec {shlex.join(words)} "$@"', "sh"]  # HealthCheck= refuses such words
        user = user or self.user
        if not user:
            hint = "if the machine has the user keepalived_script, set script_user and import again"
            self.changed.append(at.remark(f"{at.words[0]}: runs as root", hint))
        if set(user) <= {"root"}:
            return tuple(words)
        # runuser(1) would log a PAM session for each check, and setpriv(1) needs the name of the group.
        return ("chroot", f"--userspec={':'.join(user)}", "/", *words)


def _seconds(at: Statement, high: int) -> int:
    """Return a statement's time span. A fraction of a second is rounded up."""
    if re.fullmatch(r"\d+\.\d+", at.value()):
        at.words[1] = str(math.ceil(float(at.value()[:20])))
    return at.number(0, high)


def _process_pattern(at: Statement) -> Command:
    """Return the arguments with which pgrep(1) selects the processes of a vrrp_track_process."""
    if not (process := at.take_last("process")):
        raise at.error(f"vrrp_track_process {at.value()} has no process; add a line 'process'")
    name, *parameters = process.value(), *process.words[2:]
    pattern = re.sub(r"[][\\.*+?^$(){}|]", r"\\\g<0>", " ".join([name, *parameters]))
    is_full, match = bool(at.take("full_command")), at.take_last("param_match")
    if not (parameters or is_full or match):
        return ("--exact", "--", pattern)
    kind = " ".join(match.words[1:]) if match else "" if parameters else "partial"
    ends = {"": "$", "partial": "( |$)", "initial": "" if parameters else "( |$)"}
    if kind not in ends:
        raise (match or at).error(f"param_match {kind}: write 'initial', 'partial' or nothing")
    return ("--full", "--", f"^{pattern}{ends[kind]}")


def _refresh_sec(at: Statement, keyword: str, default: int) -> int:
    return one.number(0, ANNOUNCE_SEC_MAX) if (one := at.take_last(keyword)) else default


def _by_name(statements: list[Statement]) -> dict[str, Statement]:
    found: dict[str, Statement] = {}
    for one in statements:
        if (first := found.setdefault(one.value(), one)) is not one:
            raise one.error(f"{one.value()} is already defined at {first.file}:{first.line}; rename it")
    return found


def _interface(at: Statement, index: int) -> str:
    if not re.fullmatch(r"[A-Za-z0-9_.@+-]{1,15}", name := at.value(index)):
        raise at.error(f"'{name}' is not the name of an interface; see 'ip link'")
    return name


def _link_check(at: Statement, index: int) -> Check:
    command = ("grep", "-qx", "1", f"/sys/class/net/{_interface(at, index)}/carrier")
    return Check(at=at, command=command, timeout_sec=_PROBE_TIMEOUT_SEC)


def _is_host(text: str) -> bool:
    """Whether the text is an address, with or without a prefix length, that synod-address@ can add."""
    try:
        found = ipaddress.ip_interface(text)
    except ValueError:
        return False
    host, network = found.ip, found.network
    if host.is_loopback or host.is_multicast or host.is_unspecified or "%" in text or not network.prefixlen:
        return False
    is_broadcast = isinstance(host, ipaddress.IPv4Address) and host == network.broadcast_address
    return network.prefixlen >= host.max_prefixlen - 1 or not (is_broadcast or host == network[0])
