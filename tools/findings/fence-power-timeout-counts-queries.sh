#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# fence-agents 4.12.1: power_timeout is a number of status queries, not of seconds.
#
# Guess: the metadata gives the option the type "second" and the text "Test X seconds for status change after
# ON/OFF", so an agent gives up about power_timeout seconds after it has switched.
# Behaviour: it gives up after power_timeout queries, and sleeps stonith_status_sleep seconds after each. The time
# that the device needs for a query comes on top. A caller cannot derive the longest run from power_timeout alone.
# Seen: with power_timeout=2 and stonith_status_sleep=5, "Failed: Timed out waiting to power OFF" after 10 s.
#
# Run on Debian 12. The script fails if the behaviour has changed.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
apt-get -qq -o APT::Sandbox::User="$(id -un)" download fence-agents=4.12.1-1 \
    python3-pexpect=4.8.0-4 python3-ptyprocess=0.7.0-5 python3-pycurl=7.45.2-3
for deb in *.deb; do dpkg-deb --extract "$deb" root; done
export PYTHONPATH="$work/root/usr/share/fence:$work/root/usr/lib/python3/dist-packages"

# With type=fail the machine never goes off.
started=$(date +%s)
said=$(printf 'action=off\ntype=fail\npower_timeout=2\nstonith_status_sleep=5\n' |
    root/usr/sbin/fence_dummy 2>&1) || true
took=$(($(date +%s) - started))
echo "$said"
echo "power_timeout=2: gave up after $took s"
case $said in *"Timed out waiting to power OFF"*) [ "$took" -ge 10 ] ;; *) exit 1 ;; esac
