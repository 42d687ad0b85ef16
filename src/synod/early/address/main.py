# SPDX-License-Identifier: LGPL-2.1-or-later
"""The verbs of synod-address. Each returns an exit status, or raises AddressError or OSError."""

import _signal  # type: ignore[import-not-found]  # the module signal would import enum
import posix
import sys
from errno import EACCES, EPERM

from synod.early.address.interfaces import (
    choose_link,
    existing,
    has_network,
    own_addresses,
    remove,
    settled_holdings,
    take,
)
from synod.early.address.neighbours import Segment, announce
from synod.early.address.netlink import Kernel, Link, network_namespace
from synod.early.address.records import BY_NETWORK, FOREIGN, OWNED
from synod.early.address.settings import (
    Address,
    AddressError,
    parse_announce_interval,
    parse_instance,
    parse_link_timeout,
    parse_probe,
    setting,
)
from synod.early.address.watch import Watch
from synod.early.notify import notify

USAGE = "usage: synod-address start|announce|stop|status ADDRESS-PREFIXLEN"
VERBS = ("start", "announce", "stop", "status")
STUB_VERBS = ("repair", "watch")
"""With these the monitor returns an address to this program. They also take the name of its interface."""


def main(arguments: list[str]) -> int:
    """Run the program, and return its exit status."""
    verb = arguments[1] if len(arguments) > 1 else ""
    if verb not in {3: VERBS, 4: STUB_VERBS}.get(len(arguments), ()):
        print(USAGE, file=sys.stderr)
        return 2
    text, code = "", 0
    try:
        address = parse_instance(arguments[2])
        if verb in STUB_VERBS:
            # An unknown MAC address has the effect that the address is announced.
            return keep(address, Link(0, arguments[3], 0, 0, b""), Kernel(), may_leave=verb == "repair")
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
    """Add and announce the address. Under systemd, then go on with keep()."""
    links = kernel.links()
    holdings = settled_holdings(address, links, kernel)
    FOREIGN.remove(address)
    try:
        link = existing(address, links, holdings)
    except AddressError:
        FOREIGN.write(address)
        raise
    seconds = parse_probe(setting("SYNOD_PROBE_MSEC"))
    parse_link_timeout(setting("SYNOD_LINK_TIMEOUT_SEC"))  # a wrong value must fail the start
    parse_announce_interval(setting("SYNOD_ANNOUNCE_SEC"))
    wanted = setting("SYNOD_INTERFACE")
    segment = None
    if link is None:
        link = choose_link(address, links, holdings, wanted)
        segment = take(address, link, kernel, holdings, seconds, tuple(each.mac for each in links.values()))
    elif wanted and link.name != wanted:
        reason = f"is already on {link.name}, not on {wanted}; stop this unit, then start it"
        raise AddressError(f"{address} {reason}")
    if not wanted and has_network(address, link, own_addresses(address.family, holdings)):
        BY_NETWORK.write(address)
    else:
        BY_NETWORK.remove(address)
    if segment is None and link.has_neighbours:
        segment = Segment(link, address)
    announce(segment)
    OWNED.write(address)  # only now after a handover: a failed adoption leaves the address to Pacemaker
    _signal.signal(_signal.SIGTERM, lambda *_: terminate(address))
    notify(f"READY=1\nSTATUS={address} is on {link.name}")
    del segment  # closing its socket later would delay the stop
    return keep(address, link, kernel, may_leave=True) if b"NOTIFY_SOCKET" in posix.environ else 0


def keep(address: Address, link: Link, kernel: Kernel, *, may_leave: bool) -> int:
    """Watch the address until the process ends, or ``may_leave`` it to the monitor once it is in order."""
    watch, timeout_sec = Watch(address, link, kernel), parse_link_timeout(setting("SYNOD_LINK_TIMEOUT_SEC"))
    while True:
        _signal.signal(_signal.SIGTERM, lambda *_: terminate(address))
        watch.run(timeout_sec, until_in_order=may_leave)
        try:
            become_stub(address, watch.link)
        except OSError as error:
            print(f"{address} is watched without the monitor: {error.strerror}", file=sys.stderr)
        may_leave = False


def become_stub(address: Address, link: Link) -> None:
    """Execute synod-stub with the details for monitor/addresses.py. Raises OSError, or does not return."""
    program = sys.argv[0].removesuffix("address") + "stub"
    details = (
        link.name,
        link.mac.hex(),
        OWNED.identity(address),
        setting("INVOCATION_ID"),
        network_namespace(),
        *filter(None, [setting("SYNOD_ANNOUNCE_SEC")]),
    )
    kept = (b"SYNOD_", b"NOTIFY_SOCKET", b"INVOCATION_ID")
    environment = {name: value for name, value in posix.environ.items() if name.startswith(kept)}
    # Python runs a handler some time after the signal, and the exec would lose a signal in between.
    _signal.pthread_sigmask(_signal.SIG_BLOCK, [_signal.SIGTERM])
    _signal.signal(_signal.SIGTERM, _signal.SIG_DFL)
    _signal.pthread_sigmask(_signal.SIG_UNBLOCK, [_signal.SIGTERM])
    unit = f"synod-address@{address.host}-{address.prefix}.service"
    posix.execve(program, [program, "address", unit, *details], environment)


def terminate(address: Address) -> None:
    """Remove the address, and let SIGTERM end the process.

    ExecStopPost= removes it too, and reports any error. But that needs a new process, which may be unable to
    import these modules during an upgrade. An address that stayed here could not be added on another node.
    """
    _signal.signal(_signal.SIGTERM, _signal.SIG_DFL)
    try:
        remove(address, Kernel())  # a new connection, because the signal may have interrupted a request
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
    """Remove the address, if start() has added or adopted it."""
    remove(address, kernel)
    return 0


def status(address: Address, kernel: Kernel) -> int:
    """Print the interface of the address; return 3 if there is none."""
    link = existing(address, kernel.links(), kernel.holdings(address.family))
    print(f"{address} is on {link.name}" if link else f"{address} is not on this node")
    return 0 if link else 3
