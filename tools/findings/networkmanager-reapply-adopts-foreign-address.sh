#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# NetworkManager 1.52.1: "nmcli device reapply" of a device that is "connected (externally)" takes over the
# addresses of other programs, in another order, and a later reapply brings a removed one back.
#
# Guess: no profile has been edited, so reapply changes nothing.
# Behaviour: the generated profile lists a secondary address first. reapply makes it the primary one, and so the
# source of outgoing connections. The profile then no longer follows the kernel. A floating address that has
# moved to another machine is therefore added here again.
# Seen:
#   before: 192.0.2.1/24 192.0.2.10/24
#   reapplied: 192.0.2.10/24 192.0.2.1/24
#   removed: 192.0.2.1/24
#   reapplied: 192.0.2.10/24 192.0.2.1/24
#
# Run as root on Debian 12 with mmdebstrap. The script fails if the behaviour has changed.
set -eu
root=$(mktemp -d)
trap 'rm -rf --one-file-system "$root"' EXIT
chmod 755 "$root"
mmdebstrap --quiet --variant=essential --include=network-manager=1.52.1-1,dbus,iproute2,mount \
    --aptopt="$(apt-config dump | grep -E '^Acquire::(http|Check-)' || echo 'Acquire::Retries 3')" trixie "$root"
printf '[main]\nno-auto-default=*\n' >"$root/etc/NetworkManager/conf.d/test.conf"

# With a read-only /sys, NetworkManager does not wait for udev.
timeout 120 unshare --net --mount --uts --pid --fork --kill-child chroot "$root" sh -eu <<'END'
mount -t proc proc /proc
mount -t sysfs -o ro sysfs /sys
expect() {
    sleep 3
    seen=$(ip -4 -oneline address show eth0 | awk '{ print $4 }' | xargs)
    echo "$1: $seen"
    [ "$seen" = "$2" ]
}
ip link add eth0 up type veth peer name peer0
ip link set peer0 up
echo 1 >/proc/sys/net/ipv4/conf/eth0/promote_secondaries
ip address add 192.0.2.1/24 dev eth0
mkdir -p /run/dbus
dbus-daemon --system --fork
NetworkManager --version
NetworkManager
until nmcli device 2>&1 | grep -q '^eth0 .*connected (externally)'; do sleep 1; done

ip address add 192.0.2.10/24 dev eth0
expect before "192.0.2.1/24 192.0.2.10/24"
nmcli device reapply eth0 >/dev/null
expect reapplied "192.0.2.10/24 192.0.2.1/24"
ip address del 192.0.2.10/24 dev eth0
expect removed "192.0.2.1/24"
nmcli device reapply eth0 >/dev/null
expect reapplied "192.0.2.10/24 192.0.2.1/24"
END
