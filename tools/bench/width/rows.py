# SPDX-License-Identifier: LGPL-2.1-or-later
"""What bench-width times, in its order. A row may build on INSTALL, and on earlier rows of its stage."""

import shlex
from collections.abc import Callable, Mapping
from dataclasses import KW_ONLY, dataclass
from typing import Final, NamedTuple

from bench.width.testbed import FILES_SEC, SPARE, Testbed
from synod.base.exits import ExitStatus


@dataclass(frozen=True, slots=True)
class Row:
    """Something that a user does."""

    name: str
    """As in the JSON line."""
    action: str | Callable[[Testbed], object]
    """A command of bash, or what happens to a machine."""
    _: KW_ONLY
    node: str = "node1"
    before: str = ""
    """A command on node1 that is not timed. Its output is ``$1`` of the action."""
    until: Callable[[Testbed], bool] | None = None
    """Whether the effect is complete. Without this, the row must end no service and no agent."""
    ends: str = ""
    """The node that it switches off. Any other must stay on."""
    status: int = 0
    """An exit status that is right, besides 0."""
    quiet_sec: float = 0.0
    """For how long the nodes must be idle before the row's work counts as done."""


class Stage(NamedTuple):
    """Rows, by their name in KEYS=."""

    name: str
    rows: tuple[Row, ...]


def _python(code: str) -> str:
    program = f"from synod.client import BlockingClient\nwith BlockingClient() as client: client.{code}"
    return f"python3 -c {shlex.quote(program)}"


def _complete(words: str) -> str:
    count = len(words.split())
    return f"COMP_WORDS='synodctl {words}' COMP_CWORD={count} _SYNODCTL_COMPLETE=bash_complete synodctl"


_BUS: Final = "busctl --timeout=300 call org.synod1 /org/synod1 org.synod1."
_NOBODY: Final = "setpriv --reuid=65534 --regid=65534 --clear-groups"
_EVERY: Final = "$(ls units)"
_EDIT: Final = "printf '[X-Synod]\\nPriority=1\\n'"
_TOKEN: Final = "synodctl -q token"
_JOIN: Final = 'synodctl join node1 --token "$1"'
_PENDING, _TIMEOUT = ExitStatus.CHANGES_PENDING, ExitStatus.TIMEOUT
_UP: Final = Testbed.is_up
_WHOLE: Final = Testbed.is_whole

INSTALL: Final = Stage("install", (
    Row("verify_new", "synodctl verify units/*"),
    Row("plan_new", "synodctl plan units", status=_PENDING),
    Row("apply_new", "synodctl apply --all-nodes units", quiet_sec=FILES_SEC),
    Row("start_all", f"synodctl start {_EVERY}", until=_UP, quiet_sec=2),
))  # fmt: skip
STAGES: Final = (
    Stage("read", (
        Row("version", "synodctl --version"),
        Row("status", "synodctl status"),
        Row("status_unit", "synodctl status top"),
        Row("list_nodes", "synodctl list-nodes"),
        Row("list_units", "synodctl list-units"),
        Row("list_tickets", "synodctl list-tickets"),
        Row("list_sites", "synodctl list-sites"),
        Row("list_locks", "synodctl list-locks"),
        Row("list_tokens", "synodctl list-tokens"),
        Row("show", "synodctl show top"),
        Row("is_active", f"synodctl is-active {_EVERY}"),
        Row("why", "synodctl why top"),
        Row("why_at", "synodctl why top --at now"),
        Row("bounds", "synodctl bounds"),
        Row("quorum", "synodctl quorum"),
        Row("logs", "synodctl logs top"),
        Row("monitor", "timeout 2 synodctl monitor", status=_TIMEOUT),
        Row("history", "synodctl history"),
        Row("report", "synodctl report - | wc -c"),
        Row("is_healthy", "synodctl is-healthy"),
        Row("metrics", "synodctl metrics"),
        Row("list_dependencies", "synodctl list-dependencies"),
        Row("dot", "synodctl dot"),
        Row("critical_chain", "synodctl critical-chain"),
        Row("plot", "synodctl plot"),
        Row("get_attribute", "synodctl get-attribute node1"),
        Row("check_attribute", "synodctl check-attribute '!rack=none'"),
        Row("inventory", "synodctl inventory"),
        Row("log_check", "synodctl cluster-log check"),
        Row("log_dump", "synodctl cluster-log dump"),
        Row("backup", "synodctl backup read.backup"),
        Row("plan", "synodctl plan", status=_PENDING),
        Row("plan_one", "synodctl plan one", status=_PENDING),
        Row("apply_unchanged", "synodctl apply --all-nodes units"),
        Row("cat", "synodctl cat top"),
        Row("cat_config", "synodctl cat-config"),
        Row("verify", "synodctl verify"),
        Row("verify_one", "synodctl verify one/*"),
        Row("complete_verb", _complete("st")),
        Row("complete_unit", _complete("start p0")),
    )),
    Stage("clients", (
        Row("bus_list_units", f"{_BUS}Manager ListUnits", before=f"{_BUS}Manager ListNodes"),
        Row("bus_describe", f"{_BUS}Queries Describe"),
        Row("bus_dependencies", f"{_BUS}Queries ListDependencies"),
        Row("bus_explain", f"{_BUS}Queries ExplainUnit s top.service"),
        Row("bus_plan", f"{_BUS}Queries Plan sss drain node2 ''"),
        Row("status_not_root", f"{_NOBODY} synodctl status"),
        Row("python_status", _python("status()")),
        Row("python_units", _python("units()")),
        Row("python_lock", _python("lock('width').release()")),
        Row("python_move", _python("move('top.service')"), until=_UP),
        Row("lock", "synodctl lock width -- true"),
        Row("group_send", "echo line | synodctl group send width"),
        Row("group_listen", "timeout 2 synodctl group listen width", status=_TIMEOUT),
    )),
    Stage("simulate", (
        Row("simulate_kill", "synodctl simulate --kill node2"),
        Row("simulate_each", "synodctl simulate --each-failure"),
        Row("simulate_files", "synodctl simulate --kill node2 units"),
        Row("import_cib", "synodctl import cib cib.xml"),
        Row("import_fleet", "synodctl import fleet fleet"),
        Row("import_keepalived", "synodctl import keepalived node1=keepalived1.conf node2=keepalived2.conf"),
    )),
    Stage("change", (
        Row("move", "synodctl move --wait top", until=_UP),
        Row("restart", "synodctl restart top", until=_UP),
        Row("restart_rolling", "synodctl restart --rolling all", until=_UP),
        Row("reload", "synodctl reload top"),
        Row("systemctl_start", "systemctl start top", before="synodctl stop --wait top", until=_UP),
        Row("daemon_reload", "systemctl daemon-reload", quiet_sec=2),
        Row("reset_failed", "synodctl reset-failed"),
        Row("acknowledge", "synodctl acknowledge --all"),
        Row("adopt", "synodctl adopt top --from node1"),
        Row("set_attribute", "synodctl set-attribute node1 rack r1"),
        Row("pause", "synodctl pause"),
        Row("resume", "synodctl resume"),
        Row("ticket_grant", "synodctl ticket grant width"),
        Row("ticket_standby", "synodctl ticket standby width"),
        Row("ticket_activate", "synodctl ticket activate width"),
        Row("ticket_revoke", "synodctl ticket revoke width"),
        Row("token", "synodctl token"),
        Row("revoke_token", 'synodctl revoke-token "$1"', before=_TOKEN),
        Row("rotate_keys", "synodctl rotate-keys"),
        Row("restore", "synodctl restore --yes same.backup", before="synodctl backup same.backup"),
    )),
    Stage("files", (
        Row("apply_one", "synodctl apply --all-nodes one", quiet_sec=FILES_SEC),
        Row("edit", f"{_EDIT} | synodctl edit --stdin spare", quiet_sec=FILES_SEC),
        Row("revert", "synodctl revert spare", quiet_sec=FILES_SEC),
        Row("enable", "synodctl enable spare", quiet_sec=FILES_SEC),
        Row("disable", "synodctl disable spare", quiet_sec=FILES_SEC),
        Row("mask", "synodctl mask spare", quiet_sec=FILES_SEC),
        Row("unmask", "synodctl unmask spare", quiet_sec=FILES_SEC),
    )),
    Stage("nodes", (
        Row("drain", "synodctl drain --wait node3", until=_UP, quiet_sec=2),
        Row("undrain", "synodctl undrain node3"),
        Row("set_property", "synodctl set-property Strategy=balanced"),
        Row("rebalance_dry_run", "synodctl rebalance --dry-run", status=_PENDING),
        Row("rebalance", "synodctl rebalance --yes", until=_UP, quiet_sec=2),
        Row("agent_restart", "systemctl restart synod", node="node2", until=_WHOLE, quiet_sec=FILES_SEC),
    )),
    Stage("failover", (
        Row("failover", lambda bed: bed.cluster.cut_power("node3"), ends="node3", until=_UP, quiet_sec=5),
        Row("boot", lambda bed: bed.cluster.power_on(["node3"]), until=_WHOLE, quiet_sec=FILES_SEC),
    )),
    Stage("members", (
        Row("join", _JOIN, node=SPARE, before=_TOKEN, until=Testbed.has_joined, quiet_sec=FILES_SEC),
        Row("set_role", f"synodctl set-role {SPARE} satellite"),
        Row("leave", "synodctl leave --yes", node=SPARE, until=_UP, quiet_sec=2),
        Row("remove", f"synodctl remove {SPARE}"),
        Row("fence", "synodctl fence --yes node3", ends="node3", until=_UP, quiet_sec=5),
    )),
    Stage("stop", (
        Row("stop_all", f"synodctl stop {_EVERY}", until=Testbed.is_down, quiet_sec=2),
    )),
)  # fmt: skip

_ONE_CLUSTER: Final = "needs a second cluster; see make bench-sites"
UNTIMED: Final[Mapping[str, str]] = {
    "init": "runs before the cluster has a unit",
    "confirm-off": "needs a lost node that no device can fence; it then does the work of the row fence",
    "poweroff": "ends the nodes, and with them their counters of processor time",
    "recover": "needs the loss of the majority; it then does the work of the row start_all",
    "set-parent": "needs two tiers; see make bench-scale",
    "cluster-log migrate": "needs etcd",
    "handover": "needs a running Pacemaker; see make demo-migrate",
    "lab": "manages machines, not a cluster",
    "site": _ONE_CLUSTER,
    **dict.fromkeys(("ticket create", "ticket set", "ticket delete", "ticket move"), _ONE_CLUSTER),
}
"""The verbs of synodctl that have no row, each with the reason. A verb stands for its subcommands."""
