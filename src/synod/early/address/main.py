# SPDX-License-Identifier: LGPL-2.1-or-later
"""The verbs of synod-address. Each returns an exit status, or raises AddressError or OSError."""

import _signal  # type: ignore[import-not-found]  # the module signal would import enum
import posix
import sys
from _socket import (
    AF_INET,
)
from errno import EACCES, EPERM

from synod.early.address.interfaces import choose_link, existing, is_marked, take
from synod.early.address.neighbours import Segment, announce
from synod.early.address.netlink import Kernel
from synod.early.address.records import ADOPTABLE, FOREIGN, OWNED
from synod.early.address.settings import (
    Address,
    AddressError,
    parse_instance,
    parse_link_timeout,
    parse_probe,
    setting,
)
from synod.early.address.watch import Watch
from synod.early.notify import notify

USAGE = "usage: synod-address start|announce|stop|status ADDRESS-PREFIXLEN"
VERBS = ("start", "announce", "stop", "status")


def main(arguments: list[str]) -> int:
    """Run the program, and return its exit status."""
    verb = arguments[1] if len(arguments) == 3 else ""
    if verb not in VERBS:
        print(USAGE, file=sys.stderr)
        return 2
    text, code = "", 0
    try:
        address = parse_instance(arguments[2])
        action = {"start": start, "announce": announce_again, "stop": stop, "status": status}[verb]
        return action(address, Kernel())
    except AddressError as error:
        text, code = str(error), error.status
    except TimeoutError:
        text, code = f"{arguments[2]}: the kernel does not answer", 1
    except OSError as error:
        text, code = f"cannot {verb} {arguments[2]}: {error.strerror}", 1
        if error.filename:
            text = f"cannot {verb} {arguments[2]}: {error.filename}: {error.strerror}"
        if error.errno in (EPERM, EACCES):
            text, code = f"{text}; run it as root", 4
    print(text, file=sys.stderr)
    # systemctl status shows it.
    notify(f"STATUS={text}")
    return code


def start(address: Address, kernel: Kernel) -> int:
    """Add and announce the address. Under systemd, then watch it until the process ends."""
    links, holdings = kernel.links(), kernel.holdings(address.family)
    FOREIGN.remove(address)
    try:
        link = existing(address, links, holdings)
    except AddressError:
        FOREIGN.write(address)
        raise
    seconds = parse_probe(setting("SYNOD_PROBE_MSEC"))
    timeout_sec = parse_link_timeout(setting("SYNOD_LINK_TIMEOUT_SEC"))
    wanted = setting("SYNOD_INTERFACE")
    if link is None:
        link = choose_link(address, links, holdings, wanted)
        take(address, link, kernel, holdings, seconds, tuple(each.mac for each in links.values()))
    elif wanted and link.name != wanted:
        reason = f"is already on {link.name}, not on {wanted}; stop this unit, then start it"
        raise AddressError(f"{address} {reason}")
    segment = Segment(link, address) if link.has_neighbours else None
    announce(segment)
    OWNED.write(address)  # only now after a handover: a failed adoption leaves the address to Pacemaker
    _signal.signal(_signal.SIGTERM, lambda *_: terminate(address))
    notify(f"READY=1\nSTATUS={address} is on {link.name}")
    del segment  # closing its socket later would delay the stop
    if b"NOTIFY_SOCKET" in posix.environ:
        Watch(address, link, kernel).run(timeout_sec)
    return 0


def terminate(address: Address) -> None:
    """Remove the address, and let SIGTERM end the process.

    ExecStopPost= removes it too, and reports any error. But that needs a new process, which may be unable to
    import these modules during an upgrade. An address that stayed here could not be added on another node.
    """
    _signal.signal(_signal.SIGTERM, _signal.SIG_DFL)
    try:
        stop(address, Kernel())  # a new connection, because the signal may have interrupted a request
    finally:
        _signal.raise_signal(_signal.SIGTERM)


def announce_again(address: Address, kernel: Kernel) -> int:
    """Announce an address that start() has added."""
    link = existing(address, kernel.links(), kernel.holdings(address.family))
    if link is None:
        raise AddressError(f"{address} is not on this node; restart this unit to add it")
    announce(Segment(link, address) if link.has_neighbours else None)
    return 0


def stop(address: Address, kernel: Kernel) -> int:
    """Remove every copy of an address that start() has added or adopted, and check that none is left."""
    copies = [each for each in kernel.holdings(address.family) if each.packed == address.packed]
    if not (OWNED.exists(address) or any(is_marked(address, each) for each in copies)):
        return 0
    for holding in copies:
        if address.family == AF_INET:
            # The setting is not restored: another instance may be removing its address right now.
            kernel.promote_secondaries(holding.index)
        kernel.delete(Address(address.family, address.packed, holding.prefix), holding.index)
    names = kernel.interfaces_with(address)
    if names:
        raise AddressError(
            f"{address.host} is on {' and '.join(names)} again after its removal;"
            " remove it from the configuration of the program that adds it"
        )
    ADOPTABLE.remove(address)
    OWNED.remove(address)
    return 0


def status(address: Address, kernel: Kernel) -> int:
    """Print the interface of the address; return 3 if there is none."""
    link = existing(address, kernel.links(), kernel.holdings(address.family))
    print(f"{address} is on {link.name}" if link else f"{address} is not on this node")
    return 0 if link else 3
