# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl lab``: the command line of synod.lab.cluster, which runs test clusters on this machine."""

import os
import sys
from collections.abc import Callable
from pathlib import Path

import click

from synod.base.errors import SynodError
from synod.cli.common.names import VerbGroup
from synod.cli.common.output import Output
from synod.lab import remains, sources, state
from synod.lab.cluster import Lab

_PASS_THROUGH = {"ignore_unknown_options": True, "allow_interspersed_args": False}

_name = click.option("--name", default="synod", envvar="SYNOD_LAB", show_default=True, help="Lab name.")


@click.group(cls=VerbGroup)
def lab() -> None:
    """Manage test clusters on this machine.

    The nodes node1 to nodeN are containers, or have their own kernels. They have a network of their own, and
    `outside` is a client on it. `down` removes the nodes and the network, even after a crash.
    """


@lab.command()
@_name
@click.option(
    "--nodes",
    type=click.IntRange(1, state.NODES_MAX),
    default=3,
    show_default=True,
    help="Number of nodes to create.",
)
@click.option(
    "--networks",
    type=click.IntRange(1, state.NETWORKS_MAX),
    default=None,
    help="Number of networks that connect the nodes; by default 1, or 2 with --kernel.",
)
@click.option("--kernel", is_flag=True, help="Give each node its own kernel, with udev and disks.")
@click.option(
    "--release",
    type=click.Choice(sources.RELEASES),
    default="bookworm",
    show_default=True,
    help="Debian release of the nodes.",
)
@click.option("--package", "packages", multiple=True, help="Debian package for the nodes; may be repeated.")
@click.option(
    "--deb",
    type=click.Path(path_type=Path),
    default=None,
    help="Synod package to install; by default the newest ./build/synod_*.deb, if any.",
)
@click.option(
    "--on-reset",
    type=click.Choice(("stay", "boot")),
    default="stay",
    show_default=True,
    help="Whether a node that resets itself stays down or boots again.",
)
def up(
    name: str,
    nodes: int,
    release: str,
    packages: tuple[str, ...],
    deb: Path | None,
    on_reset: str,
    networks: int | None,
    kernel: bool,
) -> None:
    """Create the nodes and boot them.

    The first lab of each release takes a minute, because its root file system is built. That is cached
    in /var/cache/synod-lab/, which may be removed while no lab is up.
    """
    deb = deb or _newest_deb()
    if deb is None:
        click.echo("no Synod package found, so the nodes run without Synod; see --deb", err=True)
    made = Lab(name)
    with Output().waiting("the nodes to be built and booted"):
        made.up(nodes, release, packages, deb, on_reset, networks, kernel=kernel)
    for node in made.state.nodes:
        click.echo(f"{node}\t{made.state.address(node)}\t{made.status(node)}")


@lab.command("exec", context_settings=_PASS_THROUGH)
@_name
@click.argument("node")
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
def execute(name: str, node: str, command: tuple[str, ...]) -> None:
    """Run COMMAND, or a login shell, as root in NODE, and exit with its status.

    If NODE is `outside`, COMMAND is a program of this machine that sees only the lab's network.
    """
    if command[:1] == ("--",):
        command = command[1:]
    argv = Lab.attach(name).command(node, command or ("bash", "--login"))
    sys.stdout.flush()
    os.execvp(argv[0], argv)  # noqa: S606 - no shell is wanted: the arguments are the user's own


@lab.command()
@_name
@click.argument("nodes", nargs=-1, required=True, metavar="NODE...")
def kill(name: str, nodes: tuple[str, ...]) -> None:
    """Cut the power of nodes: first the network link, then every process."""
    _for_each(Lab.attach(name).kill, nodes)


@lab.command()
@_name
@click.argument("nodes", nargs=-1, required=True, metavar="NODE...")
def boot(name: str, nodes: tuple[str, ...]) -> None:
    """Power nodes on and wait until they have booted; their disks keep their contents."""
    with Output().waiting("the nodes to boot"):
        _for_each(Lab.attach(name).boot, nodes)


@lab.command()
@_name
@click.option("--one-way", is_flag=True, help="Drop only the packets from A to B.")
@click.option("--network", type=int, default=None, help="Cut only this network; the first is 0.")
@click.argument("a")
@click.argument("b")
def cut(name: str, a: str, b: str, one_way: bool, network: int | None) -> None:
    """Drop all packets between the nodes A and B; either may be `outside`."""
    Lab.attach(name).cut(a, b, one_way=one_way, only=network)


@lab.command()
@_name
def heal(name: str) -> None:
    """Undo every cut."""
    Lab.attach(name).heal()


@lab.command()
@_name
def down(name: str) -> None:
    """Remove the lab, whatever state it is in."""
    Lab(name).down()


@lab.command("list")
def list_labs() -> None:
    """List the labs of this machine and their nodes."""
    orphans = remains.orphans()
    for name in remains.labs():
        if name in orphans:
            click.echo(f"{name}\t-\tleft over; try: synodctl lab down --name {name}")
            continue
        found = Lab.attach(name)
        for node in found.state.nodes:
            click.echo(f"{name}\t{node}\t{found.state.address(node)}\t{found.status(node)}")


def _newest_deb() -> Path | None:
    return max(Path("build").glob("synod_*.deb"), key=lambda path: path.stat().st_mtime, default=None)


def _for_each(action: Callable[[str], None], nodes: tuple[str, ...]) -> None:
    """Apply the action to every node, even if it fails for some, and then raise the first error."""
    failure: SynodError | None = None
    for node in nodes:
        try:
            action(node)
        except SynodError as error:
            failure = failure or error
    if failure is not None:
        raise failure
