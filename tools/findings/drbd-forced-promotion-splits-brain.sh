#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# DRBD 8.4: after a forced promotion of a Consistent disk, a peer that has not changed is taken for a split brain.
#
# Guess: a split brain needs a promotion on each side. If only one side was promoted while the link was down, with or
# without --force, the other is resynchronized when it returns.
# Behaviour: that holds for a plain promotion. If the fence-peer handler fails and --force is needed, DRBD creates two
# current UUIDs in a row. The second replaces the bitmap UUID by which the peer would be recognized.
# Seen with DRBD 8.4.11 of Linux 6.1.0-61-amd64, and drbd-utils 9.22.0:
#     plain: Connected
#     forced: StandAlone, Split-Brain detected but unresolved
#
# Run on Debian 12 for amd64 with kmod and qemu-system-x86. Both sides run in one guest, which has no network.
# The script fails if the behaviour has changed.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
kernel=$(apt-cache depends linux-image-amd64 | sed -n 's/.*Depends: //p')
apt-get -qq -o APT::Sandbox::User="$(id -un)" download busybox-static 'drbd-utils=9.22.0-*' "$kernel"
for deb in *.deb; do dpkg-deb --extract "$deb" root; done
depmod --basedir root "${kernel#linux-image-}"
mkdir -p ram/dev ram/proc ram/sys ram/sbin ram/var/lock ram/var/lib/drbd
cp root/bin/busybox ram/
for program in $(find root -type f -name drbdsetup-84 -o -type f -name drbdmeta); do
    cp "$program" ram/sbin/
    ldd "$program" | grep -o '/[^ ]*' | xargs cp --parents --dereference --target-directory=ram
done
for module in $(modprobe --dirname root --set-version "${kernel#linux-image-}" --config /dev/null --show-depends \
    --all crc32c_generic brd drbd | awk '$1 == "insmod" && !/intel/ && !seen[$2]++ { print $2 }'); do
    cp "$module" ram/
    echo "${module##*/}" >>ram/modules
done
# The kernel calls this program for every handler. The status 7 means that the peer is fenced.
printf '#!/busybox sh\n[ "$1" != fence-peer ] || exit "$(/busybox cat /fence-status)"\n' >ram/sbin/drbdadm
cat >ram/init <<'END'
#!/busybox sh
/busybox mkdir /bin
/busybox --install -s /bin
mount -t devtmpfs dev /dev
mount -t proc proc /proc
mount -t sysfs sys /sys
ip link set lo up
for module in $(cat /modules); do insmod "/$module"; done
attach() {
    drbdmeta $1 v08 /dev/ram$1 internal apply-al
    drbdsetup-84 attach $1 /dev/ram$1 /dev/ram$1 internal --fencing=resource-and-stonith
}
up() { drbdsetup-84 new-resource r$1; drbdsetup-84 new-minor r$1 $1 0; attach $1; }
connect() {
    drbdsetup-84 connect r$1 127.0.0.1:700$1 127.0.0.1:700$2 --connect-int=1
    drbdsetup-84 connect r$2 127.0.0.1:700$2 127.0.0.1:700$1 --connect-int=1
    for _ in $(seq 30); do drbdsetup-84 cstate $1 | grep -q 'Connected\|StandAlone' && break; sleep 1; done
}
try() { # NAME MINOR MINOR-OF-THE-PEER STATUS-OF-THE-HANDLER [OPTION]
    echo $4 >/fence-status
    for minor in $2 $3; do drbdmeta --force $minor v08 /dev/ram$minor internal create-md; up $minor; done
    connect $2 $3
    drbdsetup-84 new-current-uuid $2 --clear-bitmap
    sleep 2
    for minor in $2 $3; do drbdsetup-84 down r$minor; done
    up $2
    drbdsetup-84 primary $2 $5
    dd if=/dev/zero of=/dev/drbd$2 bs=4096 count=1 conv=fsync
    drbdsetup-84 secondary $2
    up $3
    dmesg -c >/dev/null
    connect $2 $3
    sleep 2
    echo "RESULT $1: $(drbdsetup-84 cstate $2)$(dmesg | sed -n 's/.*\(Split-Brain.*unresolved\).*/, \1/p' | head -n 1)"
}
echo "RESULT Linux $(uname -r), DRBD $(cat /sys/module/drbd/version)"
try plain 0 1 7
try forced 2 3 1 --force
reboot -f
END
chmod 755 ram/init ram/sbin/drbdadm
(cd ram && find . | ./busybox cpio -o -H newc) >initrd
timeout 400 qemu-system-x86_64 -nodefaults -display none -accel tcg -m 512 -no-reboot -serial file:console \
    -kernel root/boot/vmlinuz-* -initrd initrd -append 'console=ttyS0 quiet no_timer_check cryptomgr.notests panic=-1'
sed -n 's/^RESULT \(.*\)\r$/\1/p' console | tee results
grep -qx 'plain: Connected' results
grep -qx 'forced: StandAlone, Split-Brain detected but unresolved' results
