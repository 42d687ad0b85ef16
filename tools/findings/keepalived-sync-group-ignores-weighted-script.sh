#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# keepalived 2.2.7: a member of a sync group does not track a script that has a weight.
#
# Guess, from keepalived.conf(5): the weight becomes 0, so a failing script puts the instance into the state FAULT.
# Behaviour: keepalived logs a line and removes the script from the instance, which becomes the master.
# Seen: "weight 0: Syncing instances to FAULT state" and "weight -20: (A) Entering MASTER STATE".
#
# Run as root on Debian 12 with iproute2 and libsnmp40. The script fails if the behaviour has changed.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
apt-get -qq -o APT::Sandbox::User=root download keepalived=1:2.2.7-1+b2 libnl-3-200 libnl-genl-3-200
for deb in *.deb; do dpkg-deb --extract "$deb" root; done
LD_LIBRARY_PATH=$(echo "$work"/root/lib/*-linux-*)
export LD_LIBRARY_PATH

instance() {
    printf '%s\n' "vrrp_instance $1 {" "interface e0" "virtual_router_id $2" \
        "virtual_ipaddress {" "192.0.2.$2" "}" "track_script {" "fails weight $3" "}" "}"
}
try() {
    printf '%s\n' "vrrp_script fails {" "script /bin/false" "}" "vrrp_sync_group G {" "group {" A B "}" "}" >conf
    { instance A 1 "$1"; instance B 2 "$1"; } >>conf
    unshare --net --mount sh -c '
        mount -t tmpfs none /run
        ip link add e0 up type veth peer e1; ip link set e1 up; ip address add 192.0.2.9/24 dev e0
        timeout 8 root/usr/sbin/keepalived -nlGP -f "$PWD/conf"' >log 2>&1 || true
    printf 'weight %s: ' "$1"
    grep -o -m1 "$2" log || { cat log; exit 1; }
}
try 0 "Syncing instances to FAULT state"
try -20 "(A) Entering MASTER STATE"
