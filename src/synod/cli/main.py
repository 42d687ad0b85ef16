# SPDX-License-Identifier: LGPL-2.1-or-later
"""The entry point of synodctl, which registers the verbs.

Verbs that need more than the agent client are imported on demand. That way ``list-units`` starts fast, and
works even if the lab's dependencies are not installed. Source: synodctl(1).
"""

from collections.abc import Mapping, Sequence
from importlib import import_module
from typing import Final, NoReturn

import click
from click.shell_completion import CompletionItem

from synod import __version__
from synod.api.client import AgentError, status_of
from synod.base.errors import SynodError
from synod.cli.common.names import VerbGroup, with_suggestion
from synod.cli.common.options import SETTINGS, OtherHost, data_options, request_options
from synod.cli.common.program import run_and_exit, run_program
from synod.cli.verbs import cluster, unit

PROGRAM: Final = "synodctl"

LATER: Final[Mapping[str, tuple[str, str]]] = {
    "status": (
        "synod.cli.verbs.status.screen:status",
        "Show what is wrong, the nodes and the units; or the state of one unit.",
    ),
    "monitor": (
        "synod.cli.verbs.status.monitor:monitor",
        "Print the events of the cluster as they happen, until interrupted.",
    ),
    "logs": ("synod.cli.verbs.history.logs:logs", "Show the journal of a unit, merged from all nodes."),
    "history": (
        "synod.cli.verbs.history.listing:history",
        "Show past events with their times, their causes, and who asked.",
    ),
    "report": (
        "synod.cli.verbs.history.report:report",
        "Collect the history, journals and settings of all nodes in an archive, without secrets.",
    ),
    "is-healthy": (
        "synod.cli.verbs.status.problems:is_healthy",
        "Check the cluster as a monitoring plugin: exit with 0, 1 or 2.",
    ),
    "metrics": (
        "synod.cli.verbs.metrics.command:metrics",
        "Print the metrics of this node and its cluster, in the format of Prometheus.",
    ),
    "quorum": (
        "synod.cli.verbs.status.quorum:quorum",
        "Show the votes, the quorum, and how many more nodes may be lost.",
    ),
    "acknowledge": ("synod.cli.verbs.status.cleanup:acknowledge", "Acknowledge alarms."),
    "reset-failed": (
        "synod.cli.verbs.status.cleanup:reset_failed",
        "Forget the failures of units on all nodes, and recover the units.",
    ),
    "why": (
        "synod.cli.verbs.why:why",
        "Explain why a unit runs where it does, or why it is not running, node by node.",
    ),
    "rebalance": (
        "synod.cli.verbs.rebalance:rebalance",
        "Move running units to the nodes where they have a higher score, or that have less to do.",
    ),
    "list-dependencies": (
        "synod.cli.verbs.analyze.commands:list_dependencies",
        "Show the units that a unit requires or wants, and where they run.",
    ),
    "dot": ("synod.cli.verbs.analyze.commands:dot", "Print the dependency graph for Graphviz."),
    "critical-chain": (
        "synod.cli.verbs.analyze.commands:critical_chain",
        "Show for which units a start has waited, and how long each took.",
    ),
    "plot": ("synod.cli.verbs.analyze.commands:plot", "Draw a start or a failover across the nodes as SVG."),
    "plan": (
        "synod.cli.verbs.files.plan:plan",
        "Show which units would start, stop or move if the unit files were installed.",
    ),
    "apply": (
        "synod.cli.verbs.files.apply:apply",
        "Install unit files on this node or on all nodes, and reload systemd.",
    ),
    "cat": ("synod.cli.verbs.files.edit:cat", "Print the unit files and drop-ins of units."),
    "edit": (
        "synod.cli.verbs.files.edit:edit",
        "Edit a drop-in or a unit file, and install it on all nodes.",
    ),
    "revert": ("synod.cli.verbs.files.edit:revert", "Revert units to their vendor versions on all nodes."),
    "enable": ("synod.cli.verbs.files.enablement:enable", "Enable units on all nodes."),
    "disable": ("synod.cli.verbs.files.enablement:disable", "Disable units on all nodes."),
    "mask": ("synod.cli.verbs.files.enablement:mask", "Make it impossible to start units on any node."),
    "unmask": ("synod.cli.verbs.files.enablement:unmask", "Allow masked units to be started again."),
    "ticket": (
        "synod.cli.verbs.sites.ticket:ticket",
        "Grant, revoke or move a ticket, which units with Ticket= need in order to run.",
    ),
    "set-property": (
        "synod.cli.verbs.property:set_property",
        "Set a property of the whole cluster, such as Strategy=balanced.",
    ),
    "set-parent": (
        "synod.cli.verbs.parent:set_parent",
        "Move children to a parent, or all children off a parent.",
    ),
    "list-tickets": (
        "synod.cli.verbs.sites.ticket:list_tickets",
        "List the tickets, and which units need them.",
    ),
    "site": (
        "synod.cli.verbs.sites.site:site",
        "Link this cluster to other clusters, so that tickets fail over between them.",
    ),
    "list-sites": (
        "synod.cli.verbs.sites.listing:list_sites",
        "List the sites, and the tickets that they hold.",
    ),
    "lock": (
        "synod.cli.verbs.lock:lock",
        "Run a command while holding a lock of the whole cluster.",
    ),
    "list-locks": (
        "synod.cli.verbs.lock:list_locks",
        "List the holders of locks, and the requests that wait.",
    ),
    "list-tokens": (
        "synod.cli.verbs.tokens:list_tokens",
        "List the tokens with which a node can still join.",
    ),
    "revoke-token": ("synod.cli.verbs.tokens:revoke_token", "Make a token invalid before it is used."),
    "rotate-keys": (
        "synod.cli.verbs.tokens:rotate_keys",
        "Replace the key that encrypts gossip, without downtime.",
    ),
    "group": (
        "synod.cli.verbs.group:group",
        "Send lines to a process group, or print its messages.",
    ),
    "inventory": (
        "synod.cli.verbs.inventory:inventory",
        "Print the nodes as an Ansible inventory, grouped by attribute and by unit.",
    ),
    "backup": ("synod.cli.verbs.recovery:backup", "Write the cluster's state to a file."),
    "restore": (
        "synod.cli.verbs.recovery:restore",
        "Return to the state of a backup, also after the loss of all nodes.",
    ),
    "recover": (
        "synod.cli.verbs.recovery:recover",
        "Continue with this node alone, after the majority of the voters is lost for good.",
    ),
    "leave": ("synod.cli.verbs.leave:leave", "Stop this node's exclusive units and leave the cluster."),
    "verify": (
        "synod.cli.verbs.files.verify:verify",
        "Check annotations and fence devices, without the agent.",
    ),
    "simulate": (
        "synod.cli.verbs.simulate.command:simulate",
        "Predict what stops and what moves if nodes fail, for the cluster or for a directory.",
    ),
    "cat-config": (
        "synod.cli.verbs.files.settings:cat_config",
        "Print the settings of this node and their origin.",
    ),
    "cluster-log": ("synod.cli.verbs.log:log", "Inspect the cluster's log, or migrate it to or from etcd."),
    "import": (
        "synod.cli.verbs.imports.command:take_over",
        "Import the configuration of another cluster manager.",
    ),
    "handover": (
        "synod.cli.verbs.handover.commands:handover",
        "Adopt the resources that Pacemaker runs, without a restart.",
    ),
    "lab": ("synod.cli.verbs.lab:lab", "Manage test clusters on this machine."),
}
"""The verbs that are imported on demand: verb -> ("module:attribute", summary in --help)."""

GROUPS: Final = (
    (
        "Inspection",
        (
            "status",
            "list-nodes",
            "list-units",
            "list-tickets",
            "show",
            "is-active",
            "why",
            "bounds",
            "quorum",
        ),
    ),
    (
        "Problems",
        ("logs", "monitor", "history", "report", "is-healthy", "metrics", "acknowledge", "reset-failed"),
    ),
    ("Analysis", ("list-dependencies", "dot", "critical-chain", "plot")),
    (
        "Units",
        (
            "start",
            "stop",
            "restart",
            "reload",
            "enable",
            "disable",
            "mask",
            "unmask",
            "move",
            "rebalance",
            "adopt",
        ),
    ),
    (
        "Nodes",
        (
            "drain",
            "undrain",
            "set-role",
            "set-attribute",
            "get-attribute",
            "check-attribute",
            "fence",
            "confirm-off",
            "remove",
            "inventory",
        ),
    ),
    ("Membership", ("init", "token", "list-tokens", "revoke-token", "rotate-keys", "join", "leave")),
    ("Sites and tickets", ("site", "list-sites", "ticket")),
    ("Cluster", ("pause", "resume", "poweroff", "set-property", "set-parent", "cluster-log")),
    ("Applications", ("group", "lock", "list-locks")),
    ("Backup and recovery", ("backup", "restore", "recover")),
    (
        "Files and testing",
        (
            "plan",
            "apply",
            "cat",
            "edit",
            "revert",
            "verify",
            "simulate",
            "cat-config",
            "import",
            "handover",
            "lab",
        ),
    ),
)
"""The sections of --help and of the manual, in order. Every verb is in exactly one section."""

EVERYDAY: Final = (
    "init",
    "join",
    "edit",
    "status",
    "start",
    "stop",
    "restart",
    "move",
    "why",
    "logs",
    "drain",
    "undrain",
)
"""The verbs with which --help opens, in the order in which a new user meets them."""


class Verbs(VerbGroup):
    """The verbs, some of which are imported on demand."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the names of all verbs, in the order of --help."""
        return [name for _, names in GROUPS for name in names]

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Return a verb's command, importing its module if necessary."""
        if cmd_name not in LATER:
            return super().get_command(ctx, cmd_name)
        module, _, attribute = LATER[cmd_name][0].partition(":")
        command: click.Command = getattr(import_module(module), attribute)
        if isinstance(command, click.Group):
            # The default differs between releases of click. A missing verb must be a usage error with all of
            # them.
            command.no_args_is_help = False
        return command

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """Offer verbs and options, without importing any of the verbs."""
        names = (name for name in self.list_commands(ctx) if name.startswith(incomplete))
        verbs = [CompletionItem(name, help=self._summary(name)) for name in names]
        return verbs + click.Command.shell_complete(self, ctx, incomplete)

    def invoke(self, ctx: click.Context) -> object:
        """Run the verb. An error about a mistyped unit or node gets a suggestion."""
        try:
            return super().invoke(ctx)
        except SynodError as error:
            raise AgentError(with_suggestion(error), status_of(error)) from error

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the everyday verbs, the others by group, and the options. This imports no verb."""
        others = [(title, [name for name in names if name not in EVERYDAY]) for title, names in GROUPS]
        for title, names in [("Everyday verbs", list(EVERYDAY)), *others]:
            with formatter.section(title):
                formatter.write_dl([(name, self._summary(name)) for name in names])
        click.Command.format_options(self, ctx, formatter)

    def _summary(self, name: str) -> str:
        command = self.commands.get(name)
        return command.get_short_help_str(limit=200) if command is not None else LATER[name][1]


@click.group(cls=Verbs, no_args_is_help=False, context_settings=SETTINGS)
@request_options
@data_options
@click.version_option(__version__, prog_name=PROGRAM, message="%(prog)s %(version)s")
def synodctl() -> None:
    """Manage systemd units and their dependencies across the machines of a cluster."""


for _command in (*cluster.COMMANDS, *unit.COMMANDS):
    synodctl.add_command(_command)


def main() -> NoReturn:
    """Run synodctl with the arguments of this process, and exit."""
    run_and_exit(PROGRAM, _dispatch)


def run(arguments: Sequence[str]) -> int:
    """Run synodctl and return its exit status. Every expected error is printed as a single line."""
    return run_program(PROGRAM, _dispatch, arguments)


def _dispatch(words: Sequence[str]) -> object:
    try:
        return synodctl.main(words, prog_name=PROGRAM, standalone_mode=False)
    except OtherHost as other:
        from synod.cli.common.remote import run_on

        (host,), verbs = other.args, {name for _, names in GROUPS for name in names}
        return run_on(host, words, next((word for word in words if word in verbs and word != host), ""))
