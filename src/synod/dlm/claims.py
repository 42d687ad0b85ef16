# SPDX-License-Identifier: LGPL-2.1-or-later
"""Members as the holders of bound locks. ``synodctl list-locks`` shows them."""

import re
from collections.abc import Iterable
from typing import Final

from synod.client import Holder
from synod.dlm.core.data import Member, View
from synod.dlm.kernel import LOCKSPACES

PREFIX: Final = "dlm/"


def name_of(lockspace: str) -> str:
    """Return the name of a lockspace's lock and process group. LVM allows characters that those do not."""
    return PREFIX + re.sub(r"[^A-Za-z0-9_.-]", lambda match: f":{match[0].encode().hex()}", lockspace)


def value_of(member: Member) -> str:
    """Return the value with which a member holds its lock. A later version may add words."""
    return f"{member.number} {member.address} {member.session:x} {member.instance:x}"


def views_of(holders: Iterable[Holder]) -> dict[str, View]:
    """Return the members of each lockspace. Only root can bind a lock, so no other user can add one."""
    members: dict[str, set[Member]] = {}  # a daemon that was killed during a join takes its lock twice
    for holder in holders:
        directory, _, lockspace = holder.path.rpartition("/")
        words = re.match(r"(\d+) (\S+) ([0-9a-f]+) ([0-9a-f]+)", holder.value)
        if directory == str(LOCKSPACES) and words is not None:
            number, session, instance = int(words[1]), int(words[3], 16), int(words[4], 16)
            member = Member(
                number=number, node=holder.node, address=words[2], session=session, instance=instance
            )
            members.setdefault(lockspace, set()).add(member)
    return {lockspace: tuple(sorted(found)) for lockspace, found in members.items()}
