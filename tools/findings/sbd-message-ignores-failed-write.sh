#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# sbd 1.5.2: "sbd message" succeeds although it could not write the message.
#
# Guess: if the disk refuses the write, as one that has become read-only does, the command fails.
# Behaviour: it waits for msgwait and exits with 0. The slot stays clear. slot_msg() in sbd-md.c takes only a result
# below -1 for an error, and a failed write gives -1.
# Seen, on a read-only loop device: "exit status 0, slot: clear". On a writable one: "exit status 0, slot: test".
#
# Run as root on Debian 12. The script fails if the behaviour has changed.
set -eu
work=$(mktemp -d)
disk=
trap '[ -z "$disk" ] || { blockdev --setrw "$disk"; losetup --detach "$disk"; }; rm -rf "$work"' EXIT
cd "$work"
# shellcheck disable=SC2046  # a list of packages
apt-get -qq -o APT::Sandbox::User="$(id -un)" download sbd=1.5.2-1 $(
    apt-cache depends --recurse --important sbd | grep -E '^lib(aio|qb|cib|crm|pe-|pacemaker|cmap|votequorum|corosync|xslt)'
)
for deb in *.deb; do dpkg-deb --extract "$deb" root; done
truncate --size 4M image
disk=$(losetup --find --show image)

sbd() { LD_LIBRARY_PATH=$(echo root/usr/lib/*-linux-gnu) root/usr/sbin/sbd -R -d "$disk" "$@"; }
send() {
    status=0
    sbd message node1 test 2>/dev/null || status=$?
    echo "exit status $status, slot: $(sbd list | cut -f3)"
}

sbd -1 1 -4 2 create >/dev/null
sbd allocate node1 >/dev/null
blockdev --setro "$disk"
refused=$(send)
blockdev --setrw "$disk"
written=$(send)
printf 'read-only: %s\nwritable:  %s\n' "$refused" "$written"
[ "$refused" = "exit status 0, slot: clear" ] && [ "$written" = "exit status 0, slot: test" ]
