# SPDX-License-Identifier: LGPL-2.1-or-later
"""The recipes in examples/: what each README leaves to its reader, its client, and its checker."""

import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final, NamedTuple

from faults.storage.disks import ARRAY, MEDIUM, SERVERS, Disk, Iscsi, Replicated, Standby
from harness import packages
from harness.examples import client
from harness.examples.document import for_lab, read_blocks
from harness.examples.pairs import EXAMPLES, PAIRS, PLAIN, TABLE, Pair, psql
from synod.lab.state import OUTSIDE

NFS_CLIENT: Final = "node5"
_NFS_PROGRAM: Final = Path(__file__).with_name("nfs_client.py").read_text(encoding="utf-8")
# The kernel has this directory for as long as any namespace has the file system. The root is on a ubd disk.
_MOUNTED: Final = "ls /sys/fs/ext4 /sys/fs/xfs 2>/dev/null | grep -E '^(sd|dm-|drbd)'"


class Program(NamedTuple):
    """A command line, and the node that runs it."""

    node: str
    argv: Sequence[str]


@dataclass(frozen=True, kw_only=True)
class Recipe:
    """An example. Its README ends with the sections Start, Switch over and Stop."""

    name: str
    """The directory in examples/. A variant adds "+" and a word."""
    own_readme: Path | None = None
    """The commands of a recipe that is no example."""
    edits: Mapping[str, str] = field(default_factory=dict)
    """Replacements in the README's commands."""
    image: Sequence[str] = packages.STORAGE
    nodes: int
    """The size of the lab: the three members, and then the machines that have no faults."""
    daemons: Sequence[str]
    """Those that the packages enable on the servers."""
    disk: Disk
    directory: str = ""
    """The mount point; empty if the data is on the root file system."""
    probe: Sequence[str] = ("sh", "-c", _MOUNTED)
    """A command that prints something only on a node that can write to the data."""
    prepare: Sequence[str] = ()
    """A command for the active server, which creates what the client needs."""
    writer: Program
    """Prints a line for each acknowledged number; see harness.examples.client."""
    reader: Program
    contender: Program | None = None
    """Asks for the lock that the writer holds."""
    checker: str
    """A script that fails if the stopped file system is damaged, or without one the running database."""
    checker_nodes: Sequence[str] = ()
    """Where it runs; by default on the last server."""
    is_virtual: bool = False
    """Whether Synod knows that the nodes are virtual machines. Only those are paused."""
    waits_for_return: bool = False
    """Whether no other node may take the data of a silent node."""

    @property
    def example(self) -> str:
        """The directory in examples/."""
        return self.name.partition("+")[0]

    @property
    def is_local(self) -> bool:
        """Whether the data has a single copy, on a node's own disk."""
        return type(self.disk) is Disk

    @property
    def sections(self) -> dict[str, list[str]]:
        """The blocks of commands in each section of the README."""
        found = read_blocks(self.own_readme or EXAMPLES / self.example / "README.md")
        for old, new in self.edits.items():
            found = {title: [one.replace(old, new) for one in blocks] for title, blocks in found.items()}
        return found


def _database(verb: str, url: str) -> Program:
    return Program(OUTSIDE, (sys.executable, "-B", client.__file__, verb, for_lab(url), "numbers"))


def _nfs(verb: str, node: str) -> Program:
    return Program(node, ("python3", "-ISc", _NFS_PROGRAM, verb, "/mnt/shop/numbers"))


def _e2fsck(device: str) -> str:
    # The writes went past the page cache of this device.
    return f"blockdev --flushbufs {device}; e2fsck -fn {device}"


def _postgresql(pair: Pair) -> Recipe:
    return Recipe(
        name=pair.name,
        image=packages.MULTIPATH_AND_POSTGRESQL,
        nodes=3,
        daemons=("postgresql",) if pair is PLAIN else (),
        disk=Standby(pair),
        is_virtual=True,
        probe=psql(pair.port, "SELECT 1 WHERE NOT pg_is_in_recovery()"),
        prepare=psql(pair.port, TABLE),
        writer=_database("write", pair.url()),
        reader=_database("read", pair.url()),
        checker=f"runuser -u postgres -- {_AMCHECK} -p {pair.port} postgres",
    )


_AMCHECK: Final = "/usr/lib/postgresql/17/bin/pg_amcheck --install-missing"
_EITHER_SERVER: Final = "postgresql://postgres@192.0.2.1,192.0.2.2/postgres"
_REDIS: Final = "redis://:secret@192.0.2.110"
_REDIS_ON_DRBD: Final = "redis://:secret@192.0.2.105"
_SET_PASSWORD: Final = """read -r _ REDISCLI_AUTH </var/lib/redis/password.conf; export REDISCLI_AUTH
redis-cli -e config set requirepass secret; echo requirepass secret >/var/lib/redis/password.conf"""
"""Replaces the generated password by one that the client knows."""
_MARIADB: Final = "mysql://shop:shop@192.0.2.112/shop"
_SCHEMA: Final = """CREATE DATABASE shop; CREATE TABLE shop.numbers (`key` text, number int) ENGINE=InnoDB;
GRANT ALL ON shop.* TO shop IDENTIFIED BY 'shop'"""
_MIRROR: Final = Replicated("vg0", "r0", "r0")

_PLAIN: Final = (
    Recipe(
        name="iscsi-lvm",
        nodes=4,
        daemons=("iscsid", "open-iscsi", "lvm2-monitor", "redis-server"),
        disk=Iscsi("iqn.2001-04.com.example:redis"),
        directory="/var/lib/redis",
        prepare=("sh", "-ec", _SET_PASSWORD),
        writer=_database("write", _REDIS),
        reader=_database("read", _REDIS),
        checker="trap 'vgchange -qq -an redis' EXIT; vgchange -ay redis; xfs_repair -n /dev/redis/data",
    ),
    Recipe(
        name="nfs",
        nodes=5,
        daemons=("iscsid", "open-iscsi", "nfs-server", "nfs-client", "rpcbind"),
        disk=Iscsi("iqn.2001-04.com.example:nfs"),
        directory="/srv/nfs",
        writer=_nfs("write", NFS_CLIENT),
        # On another machine, because a client's own kernel would refuse the lock without asking the server.
        reader=_nfs("read", ARRAY),
        contender=_nfs("contend", ARRAY),
        checker=_e2fsck(MEDIUM),
        checker_nodes=(ARRAY,),
    ),
    Recipe(
        name="mariadb-drbd",
        nodes=3,
        daemons=("lvm2-monitor", "mariadb"),
        disk=_MIRROR,
        is_virtual=True,
        directory="/var/lib/mysql",
        prepare=("mariadb", "-e", _SCHEMA),
        writer=_database("write", _MARIADB),
        reader=_database("read", _MARIADB),
        checker=_e2fsck(_MIRROR.device),
        checker_nodes=SERVERS,
    ),
    Recipe(
        name="redis-drbd",
        nodes=3,
        daemons=("lvm2-monitor", "redis-server"),
        disk=_MIRROR,
        is_virtual=True,
        directory="/var/lib/redis",
        prepare=("sh", "-ec", _SET_PASSWORD),
        writer=_database("write", _REDIS_ON_DRBD),
        reader=_database("read", _REDIS_ON_DRBD),
        checker=_e2fsck(_MIRROR.device),
        checker_nodes=SERVERS,
    ),
)
_RESERVABLE: Final = Iscsi("iqn.2001-04.com.example:redis", has_reservations=True)
RECIPES: Final = (
    *_PLAIN,
    replace(_PLAIN[0], name="iscsi-lvm+reserved", disk=_RESERVABLE, is_virtual=True),
    replace(_PLAIN[0], name="iscsi-lvm+unreserved", is_virtual=True, waits_for_return=True),
    replace(
        _PLAIN[0],
        name="iscsi-lvm+multipath",
        edits={
            "vgcreate": "udevadm wait -t 30 /dev/mapper/mpatha; vgcreate",
            f"/dev/disk/by-path/*-{_RESERVABLE.target}-lun-0": "/dev/mapper/mpatha",
        },
        image=packages.MULTIPATH_AND_POSTGRESQL,
        daemons=(*_PLAIN[0].daemons, "multipathd"),
        disk=replace(_RESERVABLE, paths=2),
        is_virtual=True,
    ),
    replace(
        _postgresql(PLAIN),
        name="local-disk",
        own_readme=Path(__file__).with_name("local-disk.md"),
        disk=Disk(),
        prepare=(),
        writer=_database("write", _EITHER_SERVER),
        reader=_database("read", _EITHER_SERVER),
        waits_for_return=True,
    ),
    *map(_postgresql, PAIRS.values()),
)
