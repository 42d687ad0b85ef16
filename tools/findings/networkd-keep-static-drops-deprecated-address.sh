#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# systemd-networkd 257.13: KeepConfiguration=static does not keep a permanent IPv6 address that is deprecated.
#
# Guess, from systemd.network(5): static addresses are not dropped at the start. This one is valid forever.
# Behaviour: with preferred_lft 0, which keeps an address from being a source, it is removed. "yes" keeps it.
# Seen:
#   static: 2001:db8::1/64 2001:db8::2/64
#   yes: 2001:db8::1/64 2001:db8::2/64 2001:db8::3/64
#
# Run as root on Debian 12 with mmdebstrap. The script fails if the behaviour has changed.
set -eu
root=$(mktemp -d)
trap 'rm -rf --one-file-system "$root"' EXIT
chmod 755 "$root"
mmdebstrap --quiet --variant=essential --include=systemd=257.13-1~deb13u1,iproute2 \
    --aptopt="$(apt-config dump | grep -E '^Acquire::(http|Check-)' || echo 'Acquire::Retries 3')" trixie "$root"
systemd-machine-id-setup --root="$root" 2>/dev/null

# With a read-only /sys, systemd-networkd does not wait for udev.
try() {
    printf '[Match]\nName=eth0\n[Network]\nAddress=2001:db8::1/64\nKeepConfiguration=%s\n' "$1" \
        >"$root/etc/systemd/network/eth0.network"
    seen=$(timeout 60 unshare --net --mount --pid --fork --kill-child chroot "$root" sh -euc '
        mount -t proc proc /proc
        mount -t sysfs -o ro sysfs /sys
        mount -t tmpfs -o mode=755 tmpfs /run
        install -d -o systemd-network /run/systemd/netif
        ip link add eth0 up type veth peer name peer0
        ip link set peer0 up
        ip address add 2001:db8::2/64 dev eth0 nodad
        ip address add 2001:db8::3/64 dev eth0 nodad valid_lft forever preferred_lft 0
        container=other /usr/lib/systemd/systemd-networkd >/dev/null 2>&1 &
        sleep 5
        ip -6 -oneline address show eth0 scope global' | awk '{ print $4 }' | sort | xargs)
    echo "$1: $seen"
    [ "$seen" = "$2" ]
}
try static "2001:db8::1/64 2001:db8::2/64"
try yes "2001:db8::1/64 2001:db8::2/64 2001:db8::3/64"
