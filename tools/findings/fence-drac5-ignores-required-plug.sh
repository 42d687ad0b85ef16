#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# fence-agents 4.12.1: fence_drac5 ignores a plug that its metadata calls required.
#
# Guess: an agent that ignores the plug lists port_as_ip, as fence_ipmilan does; every other agent uses the plug.
# Behaviour: fence_drac5 lists plug with required="1" and has no port_as_ip. But unless the login banner names a
# chassis controller, it assumes a DRAC 5, drops the plug without a warning, and powers off the one machine of the card.
# The metadata therefore does not show whether a device can serve several nodes.
# Seen, with a script in place of ssh that notes the commands: "Success: Powered OFF" for plug=server-7, after
# "racadm serveraction powerdown" without a module.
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

cat >card <<'END'
#!/bin/sh
state=ON
printf 'password: '
read -r _
while printf '$ ' && read -r line; do
    echo "$line" >>"$0.commands"
    case $line in
        *powerdown*) state=OFF ;;
        *powerstatus*) echo "Server power status: $state" ;;
        exit*) exit ;;
    esac
done
END
chmod +x card

root/usr/sbin/fence_drac5 -o metadata >metadata
grep 'name="plug" unique="0" required="1"' metadata
if grep port_as_ip metadata; then exit 1; fi
printf 'action=off\nplug=server-7\nip=card\nusername=u\npassword=p\nssh=1\nssh_path=%s\n' "$work/card" |
    root/usr/sbin/fence_drac5 2>&1 | tee said
grep . card.commands
[ "$(cat said)" = "Success: Powered OFF" ]
grep -qx 'racadm serveraction powerdown' card.commands
if grep server-7 card.commands; then exit 1; fi
