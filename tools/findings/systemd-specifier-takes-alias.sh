#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# systemd 252.39: %n in a unit file depends on the name by which the unit happens to be loaded first.
#
# Guess: %n is the unit's own name, as "systemctl show --property=Id" prints it, whichever alias pulls the unit in.
# Behaviour: in the unit file, %n is the alias. In a drop-in of the same unit it is the unit's own name.
# Seen:
#   real.service: FILE=real.service DROPIN=real.service
#   other.service: FILE=other.service DROPIN=real.service
#
# Run on Debian 12 with the libraries that systemd needs. The script fails if the behaviour has changed.
set -eu
units=$(mktemp -d)
trap 'rm -r "$units"' EXIT
cd "$units"
apt-get -qq -o APT::Sandbox::User="$(id -un)" download systemd=252.39-1~deb12u2 libsystemd-shared=252.39-1~deb12u2
for deb in ./*.deb; do dpkg-deb --extract "$deb" root; done
PATH=$units/root/usr/bin:$PATH
LD_LIBRARY_PATH=$(echo "$units"/root/usr/lib/*/systemd)
export LD_LIBRARY_PATH
cd /
mkdir "$units/real.service.d"
printf '[Service]\nExecStart=/bin/true\nEnvironment=FILE=%%n\n' >"$units/real.service"
printf '[Service]\nEnvironment=DROPIN=%%n\n' >"$units/real.service.d/more.conf"
ln -s real.service "$units/other.service"

systemd-analyze --version | head -n 1
for name in real.service other.service; do
    seen=$(SYSTEMD_LOG_LEVEL=debug SYSTEMD_UNIT_PATH=$units: systemd-analyze verify --man=no $name 2>/dev/null |
        sed -n 's/^\t*Environment: //p' | xargs)
    echo "$name: $seen"
    [ "$seen" = "FILE=$name DROPIN=real.service" ]
done
