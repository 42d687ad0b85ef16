# SPDX-License-Identifier: LGPL-2.1-or-later
"""Instance strings, frames and tables of libexec/synod-address, byte by byte."""

import errno
import ipaddress
import socket
import struct
import subprocess
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyroute2.netlink import NLA_F_NESTED, NLM_F_DUMP_INTR, NLMSG_DONE, NLMSG_ERROR
from pyroute2.netlink.rtnl import RTM_DELADDR, RTM_NEWADDR, RTM_SETLINK

from synod.early.address.interfaces import choose_link
from synod.early.address.main import stop
from synod.early.address.neighbours import claimant, frames
from synod.early.address.netlink import Holding, Kernel, Link, attributes
from synod.early.address.settings import AddressError, parse_instance, parse_probe

MAC, OTHER = bytes.fromhex("020000000001"), bytes.fromhex("020000000002")
V4, V6 = "192.0.2.10-24", "2001:db8::10-64"


def link(index: int = 2, name: str = "eth0", kind: int = 1, flags: int = 0x10001):
    return Link(index, name, kind, flags, MAC)


def holding(text: str, index: int = 2, *, is_ours: bool = False):
    interface = ipaddress.ip_interface(text)
    return Holding(index, interface.ip.packed, interface.network.prefixlen, is_ours)


# Instance strings


@pytest.mark.parametrize(
    "text",
    [
        "192.0.2.10-24",
        "10.0.0.1-32",
        "10.0.0.0-31",
        "10.0.0.0-32",
        "2001:db8::10-64",
        "2001:db8::10-128",
        "fe80::1-10",
    ],
)
def test_instances(text):
    address = parse_instance(text)
    host, _, prefix = text.rpartition("-")
    assert (str(address), address.packed) == (f"{host}/{prefix}", ipaddress.ip_address(host).packed)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "is not ADDRESS-PREFIXLEN"),
        ("-", "is not ADDRESS-PREFIXLEN"),
        ("192.0.2.10", "is not ADDRESS-PREFIXLEN"),
        ("192.0.2.10/24", "is not ADDRESS-PREFIXLEN"),
        ("192.0.2-24", "is not ADDRESS-PREFIXLEN"),
        ("192.0.2.010-24", "is not ADDRESS-PREFIXLEN"),
        ("web-24", "is not ADDRESS-PREFIXLEN"),
        ("192.0.2.10\n-24", "is not ADDRESS-PREFIXLEN"),
        ("fe80::1%eth0-64", "is not ADDRESS-PREFIXLEN"),
        ("192.0.2.10-", "does not end in a prefix length from 1 to 32"),
        ("192.0.2.10-0", "does not end in a prefix length from 1 to 32"),
        ("192.0.2.10-33", "does not end in a prefix length from 1 to 32"),
        ("192.0.2.10-x", "does not end in a prefix length from 1 to 32"),
        ("192.0.2.10-²", "does not end in a prefix length from 1 to 32"),
        ("2001:db8::10-129", "does not end in a prefix length from 1 to 128"),
        ("192.0.2.10-024", "use synod-address@192.0.2.10-24.service"),
        ("2001:DB8::10-64", "use synod-address@2001:db8::10-64.service"),
        ("2001:db8:0:0::10-64", "use synod-address@2001:db8::10-64.service"),
        ("127.0.0.1-8", "a loopback address"),
        ("::1-128", "a loopback address"),
        ("224.0.0.1-24", "multicast or reserved"),
        ("255.255.255.255-32", "multicast or reserved"),
        ("ff02::1-64", "multicast or reserved"),
        ("0.0.0.0-32", "unspecified"),
        ("::-128", "unspecified"),
        ("::ffff:192.0.2.1-128", "IPv4 address in IPv6 notation"),
        ("192.0.2.0-24", "the network address"),
        ("2001:db8::-64", "the network address"),
        ("192.0.2.255-24", "the network's broadcast address"),
    ],
)
def test_mistakes_are_named_in_one_line(program, text, reason):
    with pytest.raises(AddressError, match=reason) as caught:
        parse_instance(text)
    assert caught.value.status == 2
    done = subprocess.run([program, "start", text], capture_output=True, text=True, check=False, timeout=30)
    assert done.returncode == 2
    assert reason in done.stderr
    assert "Traceback" not in done.stderr


@given(st.one_of(st.text(max_size=60), st.from_regex(r"[0-9a-f:.]{0,45}-?[0-9]{0,4}", fullmatch=True)))
def test_any_text_is_understood_or_complained_about(text):
    try:
        address = parse_instance(text)
    except AddressError as error:
        shown, status = text, error.status
    else:
        shown, status = str(address).replace("/", "-"), 2
    assert (shown, status) == (text, 2)


@given(
    st.one_of(st.ip_addresses(v=4), st.ip_addresses(v=6)),
    st.integers(min_value=1, max_value=128),
)
def test_it_takes_what_the_library_calls_a_host(host, prefix):
    prefix = min(prefix, host.max_prefixlen)
    network = ipaddress.ip_interface(f"{host}/{prefix}").network
    text = f"{socket.inet_ntop(10 if host.version == 6 else 2, host.packed)}-{prefix}"
    edges = [network.network_address] + ([network.broadcast_address] if host.version == 4 else [])
    is_odd = (
        host.is_multicast
        or host.is_loopback
        or host.is_unspecified
        or (host.version == 4 and (host.packed[0] in (0, 127) or host.packed[0] >= 224))
        or (host.version == 6 and int(host) >> 32 in (0, 0xFFFF))
        or (prefix < host.max_prefixlen - 1 and host in edges)
    )
    try:
        parse_instance(text)
    except AddressError:
        assert is_odd
    else:
        assert not is_odd


@pytest.mark.parametrize(("text", "seconds"), [("", 0.02), ("0", 0), ("250", 0.25), ("5000", 5)])
def test_probe_times(text, seconds):
    assert parse_probe(text) == seconds


@pytest.mark.parametrize("text", ["5001", "-1", "1.5", "30ms", "٣", "99999"])
def test_bad_probe_times(text):
    with pytest.raises(AddressError, match="is not a number from 0 to 5000"):
        parse_probe(text)


# Frames


def test_an_arp_probe_is_that_of_rfc_5227():
    (frame,) = frames(link(), parse_instance(V4), True)
    assert frame.hex() == (
        "ffffffffffff0200000000010806000108000604000102000000000100000000000000000000c000020a"
    )


def test_a_gratuitous_arp_is_sent_in_both_forms():
    request, reply = frames(link(), parse_instance(V4), False)
    head = "ffffffffffff0200000000010806000108000604"
    assert request.hex() == head + "0001020000000001c000020a000000000000c000020a"
    assert reply.hex() == head + "0002020000000001c000020a020000000001c000020a"


def checksum(frame: bytes) -> int:
    """RFC 1071 over the pseudo header of RFC 8200; 0 when it is right."""
    data = frame[22:54] + struct.pack("!II", len(frame) - 54, 58) + frame[54:]
    total = sum(struct.unpack(f"!{len(data) // 2}H", data))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return total ^ 0xFFFF


def test_a_neighbour_solicitation_is_that_of_rfc_4862():
    (frame,) = frames(link(), parse_instance(V6), True)
    assert frame[:14].hex() == "3333ff00001002000000000186dd"
    assert frame[14:22].hex() == "6000000000183aff"
    assert ipaddress.ip_address(frame[22:38]).is_unspecified
    assert str(ipaddress.ip_address(frame[38:54])) == "ff02::1:ff00:10"
    assert (frame[54], frame[55], frame[58:62]) == (135, 0, bytes(4))
    assert frame[62:] == ipaddress.ip_address("2001:db8::10").packed
    assert checksum(frame) == 0


def test_an_unsolicited_advertisement_is_that_of_rfc_4861():
    (frame,) = frames(link(), parse_instance(V6), False)
    assert frame[:14].hex() == "33330000000102000000000186dd"
    assert [str(ipaddress.ip_address(frame[at : at + 16])) for at in (22, 38)] == ["2001:db8::10", "ff02::1"]
    # Override and not solicited; router only where the kernel forwards.
    assert (frame[54], frame[55], frame[58] & 0x60) == (136, 0, 0x20)
    assert frame[62:] == ipaddress.ip_address("2001:db8::10").packed + bytes.fromhex("0201020000000001")
    assert checksum(frame) == 0


@given(st.ip_addresses(v=6), st.binary(min_size=6, max_size=6))
def test_checksums_are_right(host, mac):
    address = SimpleNamespace(family=10, packed=host.packed)
    for is_probe in (True, False):
        for frame in frames(SimpleNamespace(mac=mac, name="none"), address, is_probe):
            assert checksum(frame) == 0


def test_who_claims_an_address_by_arp():
    address = parse_instance(V4)
    announcement, reply = frames(SimpleNamespace(mac=OTHER), address, False)
    (probe,) = frames(SimpleNamespace(mac=OTHER), address, True)
    for frame in (announcement, reply, probe):
        assert claimant(address, frame, [MAC]) == OTHER
        assert claimant(address, frame, [MAC, OTHER]) is None
        assert claimant(parse_instance("192.0.2.11-24"), frame, [MAC]) is None
    # Somebody asks for the address without wanting it.
    question = probe[:28] + bytes([192, 0, 2, 7]) + probe[32:]
    assert claimant(address, question, [MAC]) is None


def test_who_claims_an_address_by_an_advertisement():
    address = parse_instance(V6)
    (frame,) = frames(SimpleNamespace(mac=OTHER, name="none"), address, False)
    message = frame[54:]
    assert claimant(address, message, [MAC]) == OTHER
    assert claimant(address, message, [OTHER]) is None
    assert claimant(address, message[:24], [MAC]) == bytes(6)
    assert claimant(parse_instance("2001:db8::11-64"), message, [MAC]) is None


@given(st.sampled_from([V4, V6]), st.binary(max_size=100))
def test_any_frame_is_digested(text, packet):
    found = claimant(parse_instance(text), packet, [])
    assert found in (None, bytes(6), packet[22:28], packet[26:32])


# The choice of an interface


def chosen(text, holdings, wanted=""):
    links = {2: link(), 3: link(3, "eth1"), 1: link(1, "lo", 772, 0x10009)}
    return choose_link(parse_instance(text), links, holdings, wanted).name


def test_the_interface_is_the_one_in_the_network():
    holdings = [holding("10.0.0.1/8"), holding("192.0.2.1/24", 3)]
    assert chosen(V4, holdings) == "eth1"
    assert chosen(V4, holdings, "eth0") == "eth0"
    assert chosen("10.9.9.9-32", holdings) == "eth0"
    holdings.append(holding("10.9.0.1/16", 3))
    assert chosen("10.9.9.9-32", holdings) == "eth1"


@pytest.mark.parametrize(
    ("holdings", "wanted", "reason"),
    [
        ([], "", "is in a network with 192.0.2.10; set Environment=SYNOD_INTERFACE= in a drop-in"),
        ([("192.0.2.10/24", 2)], "", "no interface of this node"),
        ([("192.0.2.1/24", 1)], "", "no interface of this node"),
        ([("192.0.2.1/24", 2), ("192.0.2.2/24", 3)], "", "interfaces eth0 and eth1 are in a network"),
        ([("192.0.2.1/24", 2)], "eth9", "no interface 'eth9'"),
    ],
)
def test_no_interface_is_guessed(holdings, wanted, reason):
    entries = [holding(text, index) for text, index in holdings]
    with pytest.raises(AddressError, match=reason) as caught:
        chosen(V4, entries, wanted)
    assert caught.value.status == 6


def test_tunnels_and_loopbacks_have_no_neighbours():
    assert link().has_neighbours
    assert not link(kind=65534).has_neighbours
    assert not link(flags=0x10081).has_neighbours
    assert not link(kind=772, flags=0x10009).has_neighbours


@given(st.binary(max_size=80))
def test_any_attributes_are_digested(body):
    assert all(len(value) <= len(body) for value in attributes(body, 0).values())


@pytest.mark.parametrize("arguments", [[], ["start"], ["begin", V4], ["start", V4, "eth0"]])
def test_usage(program, arguments):
    done = subprocess.run([program, *arguments], capture_output=True, text=True, check=False, timeout=30)
    assert (done.returncode, done.stdout) == (2, "")
    assert done.stderr == "usage: synod-address start|announce|stop|status ADDRESS-PREFIXLEN\n"


# Netlink


def requests_of_a_stop(*, setlink_errno):
    """Stop an address, with a socket in place of the kernel. Return the bodies of the requests by type."""
    address, kernel = parse_instance(V4), Kernel()
    kernel.socket.close()
    kernel.socket, peer = socket.socketpair(type=socket.SOCK_SEQPACKET)
    held = struct.pack("=BBBBI HH4s HHc3x", socket.AF_INET, 24, 0, 0, 2, 8, 2, address.packed, 5, 11, b"S")
    replies = (
        (RTM_NEWADDR, 1, held),
        (NLMSG_DONE, 1, b""),
        (NLMSG_ERROR, 2, struct.pack("=i", -setlink_errno)),
    )
    with peer:
        for kind, sequence, body in (*replies, (NLMSG_ERROR, 3, bytes(4)), (NLMSG_DONE, 4, b"")):
            peer.send(struct.pack("=IHHII", 16 + len(body), kind, 0, sequence, 0) + body)
        with kernel.socket:
            assert stop(address, kernel) == 0
        return {
            struct.unpack_from("=H", data, 4)[0]: data[16:] for data in iter(lambda: peer.recv(999), b"")
        }


def test_an_interrupted_dump_is_no_proof_of_absence():
    address, kernel = parse_instance(V4), Kernel()
    kernel.socket.close()
    kernel.socket, peer = socket.socketpair(type=socket.SOCK_SEQPACKET)
    held = struct.pack("=BBBBI HH4s", socket.AF_INET, 24, 0, 0, 2, 8, 2, address.packed)
    replies = (NLMSG_DONE, NLM_F_DUMP_INTR, 1, b""), (RTM_NEWADDR, 0, 2, held), (NLMSG_DONE, 0, 2, b"")
    with peer, kernel.socket:
        for kind, flags, sequence, body in replies:
            peer.send(struct.pack("=IHHII", 16 + len(body), kind, flags, sequence, 0) + body)
        assert [each.packed for each in kernel.holdings(socket.AF_INET)] == [address.packed]


def test_nested_attributes_have_their_flag():
    """Linux 7.2.7 answers EINVAL to an IFLA_INET_CONF without NLA_F_NESTED; 6.12 and 7.3 accept it."""
    body = requests_of_a_stop(setlink_errno=0)[RTM_SETLINK]
    kinds = struct.unpack_from("=8H", body, 16)[1::2]
    assert [bool(kind & NLA_F_NESTED) for kind in kinds] == [True, True, True, False]


def test_an_address_is_removed_although_the_interface_cannot_be_configured(capfd):
    assert RTM_DELADDR in requests_of_a_stop(setlink_errno=errno.EINVAL)
    assert "promote_secondaries" in capfd.readouterr().err
