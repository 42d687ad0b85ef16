#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# PostgreSQL 17.4: pg_rewind takes itself for a running server, if it has the PID that the crashed server had.
#
# Expected: it ignores that postmaster.pid, as pg_ctl does in the same situation. The script was written after a
# test cluster had shown otherwise. PIDs are small and alike in each boot, so a unit that rewinds at boot meets this.
# Behaviour: pg_rewind runs the crash recovery through a shell, and does not tell that server its own PID.
# Seen: "lock file "postmaster.pid" already exists", and "postgres single-user mode in target cluster failed".
#
# Run as root with micromamba. The script fails if the behaviour has changed.
set -eu
work=$(mktemp -d)
pg() { setpriv --reuid=nobody --regid=nogroup --clear-groups env PATH="$work/env/bin:/usr/bin" "$@"; }
trap 'pg pg_ctl -s -D "$work/data" -m immediate stop || true; rm -rf "$work"' EXIT
cd "$work"
micromamba create -q -y -p "$work/env" -c conda-forge postgresql=17.4 >/dev/null
chown nobody .

pg initdb -A trust --no-sync --data-checksums data >/dev/null
printf '%s\n' "listen_addresses = ''" "unix_socket_directories = '$work'" >>data/postgresql.conf
cp -a data source
pg pg_ctl -s -D data -l log start
pg cp data/postmaster.pid stale.pid
pg pg_ctl -s -D data -m immediate stop

# Run a program with the PID that the file of a power loss names.
with_old_pid() { pg sh -c 'sed "1c$$" stale.pid >data/postmaster.pid; exec "$@"' sh "$@"; }
if with_old_pid pg_rewind -D data --source-pgdata=source 2>errors; then exit 1; fi
grep 'lock file "postmaster.pid" already exists' errors
grep 'postgres single-user mode in target cluster failed' errors
with_old_pid pg_ctl -D data -l log start | grep 'server started'
