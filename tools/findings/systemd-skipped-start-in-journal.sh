#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# systemd 252.39 and 257.13: only the text of a journal entry tells a skipped start from a real one, and that text
# differs between the two versions.
#
# Guess: the text "was skipped because" identifies a start whose condition was not met. Our test harness relied on
# that, until it counted a skipped start on Debian 13 as a second instance of a database.
# Behaviour: both kinds of start are logged with the same MESSAGE_ID= and with JOB_RESULT=done.
# Seen, after "39f53479d3a045ac8e11786248231fbf done":
#   both    Finished real.service.
#   252.39  unmet.service was skipped because of an unmet condition check (ConditionPathExists=/absent).
#   257.13  unmet.service skipped, unmet condition check ConditionPathExists=/absent
#
# Run as root on Debian 12 with mmdebstrap and systemd-container. The script fails if the behaviour has changed.
set -eu
work=$(mktemp -d)
group=$(findmnt --first-only --noheadings --output TARGET --types cgroup2)/${work##*/}
mkdir "$group"
trap 'rm -rf --one-file-system "$work"; find "$group" -depth -type d -delete' EXIT
chmod 755 "$work"

check() { # RELEASE VERSION TEXT
    root=$work/$1 units=$work/$1/etc/systemd/system
    mmdebstrap --quiet --variant=essential --include="systemd=$2" \
        --aptopt="$(apt-config dump | grep -E '^Acquire::(http|Check-)' || echo 'Acquire::Retries 3')" "$1" "$root"
    printf '[Service]\nType=oneshot\nExecStart=/bin/true\n' | tee "$units/unmet.service" >"$units/real.service"
    printf '[Unit]\nConditionPathExists=/absent\n' >>"$units/unmet.service"
    cat >"$units/report.service" <<END
[Unit]
Wants=real.service unmet.service
After=real.service unmet.service
SuccessAction=exit-force
[Service]
Type=oneshot
ExecStartPre=journalctl --sync
ExecStart=journalctl --output=cat MESSAGE_ID=39f53479d3a045ac8e11786248231fbf JOB_RESULT=done
StandardOutput=file:/report
END
    # The container gets a control group of its own, in the unified hierarchy.
    timeout 60 unshare --mount sh -ec 'echo $$ >"$0/cgroup.procs"; mount --bind "${0%/*}" /sys/fs/cgroup; exec "$@"' \
        "$group" systemd-nspawn --quiet --directory="$root" --private-network --register=no --keep-unit \
        --link-journal=no --console=passive --boot systemd.unit=report.service systemd.firstboot=no
    grep -E '(real|unmet)\.service' "$root/report" | sed "s/^/$2: /"
    grep -qF "Finished real.service" "$root/report"
    grep -qF "unmet.service $3" "$root/report"
}
check bookworm 252.39-1~deb12u2 "was skipped because of an unmet condition check"
check trixie 257.13-1~deb13u1 "skipped, unmet condition check"
