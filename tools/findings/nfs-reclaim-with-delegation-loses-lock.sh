#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# NFS 4.2 of Linux 7.2: a client that reclaims in time after a restart of the server loses its lock, if a second client
# has the same file open and reclaims later in the grace period.
#
# Guess: a client that reclaims in time keeps its lock. When ours did not, we guessed that it gets a write delegation,
# leaves out the LOCK, and has that LOCK refused in the grace period when the second client causes a recall.
# Behaviour: a refused LOCK does no harm, and the lock is lost in another way. A holds the lock and writes. B only has
# the file open. nfsd answers the reclaiming OPEN of A with a write delegation, although A had none before, and A does
# not reclaim its lock. The reclaim of B recalls the delegation, and gets DELAY until the grace period is over.
# - With Linux 6.12, or with NFS 4.1, A also has open state. It repeats LOCK until that succeeds after the grace period.
# - With NFS 4.2 of Linux 7.2, A has only the delegation. So it sends OPEN first, gets GRACE, and does not repeat it.
#   One lease time after the recall, nfsd revokes the delegation. The next write of A fails, and B can take the lock.
# Seen with Linux 6.12.117 and 7.2.12 on both sides, and nfs-utils 2.6.2. "state" is what the server has after the
# reclaim of A. The writes of A and a lock request of B are checked after the grace period and the recall have ended.
#     6.12.117 vers=4.2 leases-enable=1: state deleg open, A writes, B EAGAIN
#     7.2.12 vers=4.1 leases-enable=1: state deleg open, A writes, B EAGAIN
#     7.2.12 vers=4.2 leases-enable=0: state lock open, A writes, B EAGAIN
#     7.2.12 vers=4.2 leases-enable=1: state deleg, A EIO, B granted
# The script also prints the trace of the server: when each event first came, and how often. In the last case:
#     A reclaims:     nfsd_deleg_write, A OPEN OK, A RECLAIM_COMPLETE OK
#     B reclaims:     nfsd_cb_recall, B OPEN DELAY (repeated), A OPEN GRACE (once), A WRITE GRACE
#     grace is over:  nfsd_grace_complete, B OPEN NO_GRACE, nfsd_stid_revoke, A WRITE DELEG_REVOKED
# Lease and grace period are 30 seconds here. Linux 7.2.13 also lost the lock with the default of 90 seconds for both.
#
# Run on Debian 12 for amd64 with gcc, libc6-dev, kmod, xz-utils and qemu-system-x86. The server and both clients run
# in one guest, which has no network. The script fails if the behaviour has changed.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
old=6.12.117+deb13-amd64 new=7.2.12+deb13-amd64
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)
for suite in bookworm trixie trixie-backports; do
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $suite main"
done >sources.list
mkdir -p apt/lists/partial
get() {
    timeout 900 apt-get -qq -o APT::Sandbox::User="$(id -un)" -o Dir::State="$work/apt" -o Dir::Cache="$work/apt" \
        -o Dir::State::status=/dev/null -o Dir::Etc::SourceList="$work/sources.list" -o Dir::Etc::SourceParts=- "$@"
}
get update
get download "linux-image-$old" "linux-binary-$new" "linux-modules-$new" 'nfs-common=1:2.6.2-*' \
    'nfs-kernel-server=1:2.6.2-*' busybox-static/bookworm libevent-core-2.1-7/bookworm libsqlite3-0/bookworm \
    libtirpc3/bookworm
for deb in *.deb; do dpkg-deb --extract "$deb" root; done
cp "root/usr/lib/modules/$new/vmlinuz" "root/boot/vmlinuz-$new"
mkdir -p ram/dev ram/proc ram/sys ram/sbin ram/lib ram/lib64
cp root/bin/busybox ram/
find root -name '*.ko.xz' | grep -vE '/(nfs[^/]*|lockd|netfs|sunrpc|dns_resolver)/|/veth' | xargs rm
for kernel in "$old" "$new"; do
    depmod --basedir root/usr "$kernel" 2>/dev/null
    for module in $(modprobe --dirname root/usr --set-version "$kernel" --config /dev/null --show-depends \
        --all veth nfsd nfsv4 | awk '$1 == "insmod" && !seen[$2]++ { print $2 }'); do
        xzcat "$module" >"ram/$kernel-$(basename "$module" .xz)"
        echo "/$kernel-$(basename "$module" .xz)" >>"ram/$kernel"
    done
done
gcc -x c -o ram/sbin/locker - <<'END'
/* locker FILE [write]: ask for a POSIX lock. With "write", go on writing until that fails. Print the outcome. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
int main(int count, char **words) {
    int file = open(words[1], O_RDWR | O_DIRECT), failed = file < 0 || lockf(file, F_TLOCK, 0);
    while (!failed && count > 2 && !(failed = pwrite(file, "x", 1, 0) < 0))
        sleep(1);
    puts(failed ? strerrorname_np(errno) : "granted");
}
END
for program in exportfs nfsdcld rpc.mountd rpc.nfsd; do cp "root/usr/sbin/$program" ram/sbin/; done
LD_LIBRARY_PATH=root/usr/lib/x86_64-linux-gnu:root/lib/x86_64-linux-gnu ldd ram/sbin/* |
    awk '$2 == "=>" { print $3 }' | sort -u | xargs cp --dereference --target-directory=ram/lib
cp --dereference /lib64/ld-linux-x86-64.so.2 ram/lib64/
cat >ram/events.awk <<'END'
function note(text) { if (!count[text]++) { order[++n] = text; first[text] = $4 - start } }
BEGIN {
    split("0 OK 10008 DELAY 10013 GRACE 10033 NO_GRACE 10087 DELEG_REVOKED", words)
    for (i = 1; i in words; i += 2) names["status=" words[i]] = words[i + 1]
}
!/^#/ { sub(/:/, "", $4); if (!start) start = $4 }
/svc_process/ { client[$1] = /addr=192.0.2.2:/ ? "A" : "B" }
/ OP_(OPEN|LOCK|DELEGRETURN|RECLAIM_COMPLETE) / || / OP_WRITE status=[^0]/ {
    note(client[$1] " " substr($(NF - 1), 4) " " ($NF in names ? names[$NF] : $NF))
}
$5 ~ /^nfsd_(deleg|cb|grace|stid)/ { note(substr($5, 1, length($5) - 1)) }
END { for (i = 1; i <= n; i++) printf "RESULT %5d s  %s (%d)\n", first[order[i]], order[i], count[order[i]] }
END
cat >ram/init <<'END'
#!/busybox sh
/busybox mkdir /bin
/busybox --install -s /bin
mkdir -p /srv /a /b /etc /run /var/lib/nfs/rpc_pipefs /var/lib/nfs/nfsdcld
touch /etc/exports /var/lib/nfs/etab
mount -t devtmpfs dev /dev
mount -t proc proc /proc
mount -t sysfs sys /sys
for module in $(cat "/$(uname -r)"); do insmod "$module"; done
mount -t tmpfs srv /srv
mount -t nfsd nfsd /proc/fs/nfsd
mount -t rpc_pipefs pipes /var/lib/nfs/rpc_pipefs
mount -t tracefs trace /sys/kernel/tracing
serve() { rpc.nfsd --port 2049 --no-nfs-version 3 --lease-time 30 --grace-time 30 4; }
await() { for _ in $(seq 100); do "$@" && return; sleep 1; done; echo "RESULT timeout: $*"; reboot -f; }
states() { cat /proc/fs/nfsd/clients/*/states 2>/dev/null; }
has() { states | grep -q "type: $1"; }
settled() { grep -q Y /proc/fs/nfsd/v4_end_grace && ! has 'deleg, access: w'; }
client() { # NAME ADDRESS-OF-THE-SERVER ADDRESS
    unshare -n -u sh -c "hostname $1; touch /run/$1; exec sleep 9999" &
    await test -e /run/$1
    ip link add to-$1 type veth
    ip link set veth0 netns $!
    ip address add $2/30 dev to-$1
    ip link set to-$1 up
    nsenter -t $! -n -u sh -c "ip address add $3/30 dev veth0; ip link set veth0 up
        mount -t nfs4 -o vers=$vers,addr=$2 $2:/ /$1"
}
echo $leases >/proc/sys/fs/leases-enable
ip link set lo up
exportfs -o rw,sync,no_subtree_check,no_root_squash,fsid=0 '*:/srv'
rpc.mountd --no-nfs-version 3
nfsdcld --foreground &
# nfsd gives up on nfsdcld if that is not yet watching for its pipe.
await grep -qsr '^inotify' /proc/$!/fdinfo
serve
client a 192.0.2.1 192.0.2.2
client b 192.0.2.5 192.0.2.6
# While the file is open on the server itself, nobody gets a delegation. After a recall at this point, nfsd would hand
# out none for this file for 30 seconds or more, even if restarted. A server on another node would not know of that.
exec 3<>/srv/file
sleep 9999 3>&- <>/b/file &
await has open
locker /a/file write >/writer 3>&- &
await has lock
exec 3>&-
ip link set to-b down
rpc.nfsd 0
for event in svc_process nfsd_compound_status nfsd_deleg_write nfsd_cb_recall nfsd_grace_complete nfsd_stid_revoke; do
    echo $event >>/sys/kernel/tracing/set_event
done
serve
await sh -c '[ $(dmesg | grep -c "Using nfsdcld") = 2 ]'
await has .
sleep 10
state=$(states | sed -n 's/.*type: \([a-z]*\).*/\1/p' | sort | xargs)
ip link set to-b up
timeout 100 stat -f /b >/dev/null
await settled
sleep 5
echo 0 >/sys/kernel/tracing/tracing_on
outcome="A $(grep . /writer || echo writes), B $(timeout 60 locker /b/file)"
echo "RESULT $(uname -r | cut -d+ -f1) vers=$vers leases-enable=$leases: state $state, $outcome"
awk -f /events.awk /sys/kernel/tracing/trace
reboot -f
END
chmod 755 ram/init
(cd ram && find . | ./busybox cpio -o -H newc) >initrd

check() { # KERNEL NFS-VERSION LEASES-ENABLE TEXT...
    timeout 400 qemu-system-x86_64 -nodefaults -display none -accel tcg -m 512 -no-reboot -serial file:console \
        -kernel "root/boot/vmlinuz-$1" -initrd initrd \
        -append "console=ttyS0 quiet no_timer_check cryptomgr.notests panic=-1 vers=$2 leases=$3"
    sed -n 's/^RESULT \(.*\)\r$/\1/p' console | tee results
    shift 3
    for text; do grep -qF "$text" results || { echo "missing: $text" >&2; exit 1; }; done
}
check "$old" 4.2 1 'state deleg open, A writes, B EAGAIN' 'A LOCK GRACE' 'A LOCK OK' 'B OPEN NO_GRACE'
check "$new" 4.1 1 'state deleg open, A writes, B EAGAIN' 'A LOCK GRACE' 'A LOCK OK' 'B OPEN NO_GRACE'
check "$new" 4.2 0 'state lock open, A writes, B EAGAIN'
check "$new" 4.2 1 'state deleg, A EIO, B granted' 'A OPEN GRACE (1)' nfsd_stid_revoke 'A WRITE DELEG_REVOKED'
! grep -q 'A LOCK' results
