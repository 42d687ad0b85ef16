#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# QEMU 7.2 with Linux 6.1: the watchdog of a q35 machine resets it after twice the timeout that its driver reports.
#
# Guess: /sys/class/watchdog/watchdog0/timeout is the time from the last ping to the reset, so a cluster may take
# over once that time has passed.
# Behaviour: that holds for QEMU's i6300esb. The TCO timer of the q35 chipset takes twice as long.
# Seen with QEMU 7.2.22 and Linux 6.1.0-59-amd64, and a timeout of 12 s: i6300esb reset the guest after 12 s, and
# iTCO_wdt after 24 s.
#
# Run on Debian 12 for amd64 with kmod and qemu-system-x86. It uses no watchdog of the host.
# The script fails if the behaviour has changed.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
kernel=$(apt-cache depends linux-image-amd64 | sed -n 's/.*Depends: //p')
apt-get -qq -o APT::Sandbox::User="$(id -un)" download busybox-static "$kernel"
for deb in *.deb; do dpkg-deb --extract "$deb" root; done
depmod --basedir root "${kernel#linux-image-}"
mkdir -p ram/dev ram/sys
cp root/bin/busybox ram/
for module in $(modprobe --dirname root --set-version "${kernel#linux-image-}" --config /dev/null --show-depends \
    --all lpc_ich iTCO_wdt i6300esb | awk '$1 == "insmod" && !seen[$2]++ { print $2 }'); do
    cp "$module" ram/
    echo "${module##*/}" >>ram/modules
done
# The guest pings once, and then prints the seconds since the ping until it is reset.
cat >ram/init <<'END'
#!/busybox sh
/busybox mkdir /bin
/busybox --install -s /bin
mount -t devtmpfs dev /dev
mount -t sysfs sys /sys
for module in $(cat /modules); do
    case $module in iTCO_wdt.ko | i6300esb.ko) insmod "/$module" heartbeat=12 ;; *) insmod "/$module" ;; esac
done
cd /sys/class/watchdog/watchdog0
device="$(cat identity) on Linux $(uname -r): timeout $(cat timeout) s"
exec 3>/dev/watchdog0
echo >&3
pinged=$(date +%s)
while sleep 0.2; do echo "$device, seconds until the reset: $(($(date +%s) - pinged))"; done
END
chmod 755 ram/init
(cd ram && find . | ./busybox cpio -o -H newc) >initrd

last_line() { # OPTION...
    timeout 180 qemu-system-x86_64 -nodefaults -display none -accel tcg -m 256 -no-reboot -serial file:console \
        -kernel root/boot/vmlinuz-* -initrd initrd -append 'console=ttyS0 quiet no_timer_check cryptomgr.notests' "$@"
    sed -n 's/\r$//p' console | tail -n 1
}
qemu-system-x86_64 --version | head -n 1
other=$(last_line -machine pc -device i6300esb)
tco=$(last_line -machine q35 -global ICH9-LPC.noreboot=off)
printf '%s\n' "$other" "$tco"
case $tco in *"timeout 12 s"*) [ "${other##* }" -le 13 ] && [ "${tco##* }" -ge 22 ] ;; *) exit 1 ;; esac
