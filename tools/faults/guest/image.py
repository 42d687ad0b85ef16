# SPDX-License-Identifier: LGPL-2.1-or-later
"""The guest's files: Debian's kernel, a small initial RAM disk, and a disk with a lab node's root."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from synod.lab import process, rootfs

_BUILD_SEC: Final = 500.0

# The packages are only unpacked, so that this machine does not get another kernel. The RAM disk loads all
# drivers, because a node has no udev.
_KERNEL: Final = r"""
mkdir -p "$1" && cd "$1" && rm -rf work && mkdir work && cd work
apt-get -qq download busybox-static $(apt-cache depends linux-image-amd64 | sed -n 's/.*Depends: //p')
for deb in *.deb; do dpkg-deb --extract "$deb" all; done
release=$(ls all/lib/modules)
depmod --basedir all "$release"
mkdir -p ram/dev ram/root
cp all/bin/busybox ram/
echo '#!/busybox sh' >ram/init
modprobe --dirname all --set-version "$release" --config /dev/null --show-depends --all \
    virtio_pci virtio_blk virtio_net crc32c_generic ext4 lpc_ich iTCO_wdt >modules
for module in $(awk '$1 == "insmod" && !seen[$2]++ { print $2 }' modules); do
    cp "$module" ram/
    echo "/busybox insmod /${module##*/}" >>ram/init
done
cat >>ram/init <<END
/busybox mount -t devtmpfs dev /dev
/busybox mount -t ext4 /dev/vda /root
exec /busybox switch_root /root /sbin/init
END
chmod 755 ram/init
(cd ram && find . | ./busybox cpio -o -H newc) >../initrd
mv all/boot/vmlinuz-* ../vmlinuz
cd .. && rm -r work
"""

_DISK: Final = r"""
echo "$2" >etc/hostname
systemd-id128 new >etc/machine-id
cat >usr/local/bin/commands <<'END'
stty raw -echo
echo status=0
while read -r line; do sh -ec "$line" </dev/null; printf '\nstatus=%d\n' $?; done
END
cat >etc/systemd/system/commands.service <<END
[Unit]
Before=synod.service
[Service]
ExecStartPre=sh -ec 'ip address add $3/24 dev eth0; ip link set eth0 up'
ExecStart=sh -c 'exec sh /usr/local/bin/commands <>/dev/ttyS1 >&0 2>&0'
END
systemctl --root=. --quiet add-wants multi-user.target commands.service
systemctl --root=. --quiet mask getty.target getty-static.service serial-getty@.service ldconfig.service \
    e2scrub_reap.service systemd-journal-catalog-update.service systemd-sysusers.service
umount proc
mke2fs -q -t ext4 -d . "$1" 1G
"""


def fetch_kernel(directory: Path) -> None:
    """Put ``vmlinuz`` and ``initrd`` into a directory, unless they are there."""
    if not (directory / "vmlinuz").exists():
        process.run(
            ("sh", "-euc", _KERNEL, "sh", str(directory)),
            what="unpack Debian's kernel for amd64",
            timeout=_BUILD_SEC,
        )


def make_disk(disk: Path, layers: Sequence[str], name: str, address: str, files: Mapping[str, str]) -> None:
    """Write a disk image whose system runs each line from its second serial port as a shell command."""
    for path, text in files.items():
        file = disk.parent / "upper" / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text, encoding="utf-8")
    argv = ("sh", "-euc", _DISK, "sh", str(disk), name, address)
    rootfs.in_overlay(layers, disk.parent, argv, what="build the guest's disk", timeout=_BUILD_SEC)
