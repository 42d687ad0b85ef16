#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# GFS2: a node that has replayed another's journal later overwrites the counters of df(1) with old values.
#
# Guess: after a power loss of one node, its recovery, and a clean unmount on all others, fsck.gfs2 finds nothing.
# Behaviour: that holds if the node that has replayed the journal is the next to update the shared counters. If another
# node is first, its changes are lost, and fsck.gfs2 ends with 4 and "The statfs file is wrong". No file is affected.
# Seen with Linux 6.1.0-61-amd64 and gfs2-utils 3.5.0:
#     the replaying node first: 0
#     another node first: 4, statfs is wrong
# Linux 7.2.7 with corosync and dlm_controld 4.3.0 does the same.
#
# Run on Debian 12 for amd64 with kmod and qemu-system-x86. Three guests share a disk and a network on the loopback
# interface. The script itself tells their lock managers the members. It fails if the behaviour has changed.
set -eu
work=$(mktemp -d)
trap 'kill $(cat "$work"/*.pid 2>/dev/null) 2>/dev/null; rm -rf "$work"' EXIT
cd "$work"
kernel=$(apt-cache depends linux-image-amd64 | sed -n 's/.*Depends: //p')
apt-get -qq -o APT::Sandbox::User="$(id -un)" download busybox-static 'gfs2-utils=3.5.0-*' "$kernel"
for deb in *.deb; do dpkg-deb --extract "$deb" root; done
depmod --basedir root "${kernel#linux-image-}"
PATH=$work/root/usr/sbin:$work/root/sbin:$PATH
mkdir -p ram/dev ram/proc ram/sys ram/mnt
cp root/bin/busybox ram/
for module in $(modprobe --dirname root --set-version "${kernel#linux-image-}" --config /dev/null --show-depends \
    --all crc32c_generic virtio_pci virtio_blk virtio_net gfs2 | awk '$1 == "insmod" && !/intel/ && !seen[$2]++ { print $2 }'); do
    cp "$module" ram/
    echo "${module##*/}" >>ram/modules
done
cat >ram/init <<'END'
#!/busybox sh
/busybox mkdir /bin
/busybox --install -s /bin
mount -t devtmpfs dev /dev
mount -t proc proc /proc
mount -t sysfs sys /sys
for module in $(cat /modules); do insmod "/$module"; done
mount -t configfs config /sys/kernel/config
ip address add 10.0.0.$me/24 dev eth0
ip link set eth0 up
exec 3</dev/dlm-monitor
cluster=/sys/kernel/config/dlm/cluster space=/sys/kernel/dlm/fs
mkdir $cluster $cluster/spaces/fs
printf test >$cluster/cluster_name
echo 1 >$cluster/recover_callbacks
for node in 1 2 3; do
    mkdir $cluster/comms/$node
    echo $node >$cluster/comms/$node/nodeid
    { printf "\\2\\0\\0\\0\\12\\0\\0\\$node"; head -c 120 /dev/zero; } >/address
    dd if=/address of=$cluster/comms/$node/addr bs=128 2>/dev/null
done
echo 1 >$cluster/comms/$me/local
stop() { echo 0 >$space/control; }
add() { for node; do mkdir $cluster/spaces/fs/nodes/$node; echo $node >$cluster/spaces/fs/nodes/$node/nodeid; done; }
drop() { rmdir $cluster/comms/$1 $cluster/spaces/fs/nodes/$1; }
start() { echo 1 >$space/control; }
begin_mount() { mount -t gfs2 /dev/vda /mnt & until [ -e $space/id ]; do sleep 0.1; done; sleep 1; echo 1 >$space/id; }
finish() { echo 0 >$space/event_done; wait; }
write() { dd if=/dev/zero of=/mnt/$me-$1 bs=4096 count=100 conv=fsync; }
echo DONE
while read -r line; do eval "$line"; echo DONE; done
END
chmod 755 ram/init
(cd ram && find . | ./busybox cpio -o -H newc) >initrd

await() { # GUEST COUNT
    for _ in $(seq 600); do [ "$(grep -c ^DONE "$1.out")" -ge "$2" ] && return; sleep 0.2; done
    tail "$1.out"
    exit 2
}
on() { # GUEST COMMAND
    count=$(grep -c ^DONE "$1.out")
    echo "$2" >"$1.in"
    await "$1" $((count + 1))
}
boot() {
    rm -f "$1.in" && mkfifo "$1.in" && : >"$1.out"
    qemu-system-x86_64 -nodefaults -display none -accel tcg -m 384 -no-reboot -serial stdio \
        -drive file=disk,format=raw,if=virtio,file.locking=off -netdev socket,id=n,mcast=230.0.0.1:21064,localaddr=127.0.0.1 \
        -device "virtio-net-pci,netdev=n,mac=52:54:00:00:00:0$1" -kernel root/boot/vmlinuz-* -initrd initrd \
        -append "console=ttyS0 quiet no_timer_check cryptomgr.notests panic=-1 me=$1" <>"$1.in" >"$1.out" &
    echo $! >"$1.pid"
}
off() { kill -KILL "$(cat "$1.pid")" && rm "$1.pid"; }
join() { on "$1" begin_mount; on 1 "stop; add $1; start"; on "$1" "add 1 $1; start; finish"; }
try() { # NAME COMMAND-ON-THE-FIRST-GUEST-AFTER-THE-REPLAY
    rm -f disk && truncate --size=256M disk
    mkfs.gfs2 -qO -t test:fs -j 3 -J 8 disk
    for guest in 1 2 3; do boot $guest; done
    for guest in 1 2 3; do await $guest 1; done
    on 1 'begin_mount; add 1; start; finish'
    join 2
    on 2 'write a'
    off 2
    on 1 'stop; drop 2; start; until dmesg | grep -q "Journal replayed"; do sleep 0.2; done'
    on 1 "$2"
    join 3
    on 3 'write a; umount /mnt & sleep 3; stop'
    on 1 'stop; drop 3; start'
    off 3
    on 1 'write b; umount /mnt & sleep 3; stop'
    off 1
    fsck.gfs2 -n disk >checked 2>&1 && status=0 || status=$?
    echo "$1: $status$(sed -n 's/^The statfs file is wrong.*/, statfs is wrong/p' checked)" | tee -a results
}
echo "Linux ${kernel#linux-image-}"
try 'the replaying node first' 'write a; echo 1 >/sys/fs/gfs2/test:fs/statfs_sync'
try 'another node first' :
grep -qx 'the replaying node first: 0' results
grep -qx 'another node first: 4, statfs is wrong' results
