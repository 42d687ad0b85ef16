#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# PostgreSQL 17.4: a former primary that starts as a standby reports less received WAL than it has.
#
# Expected: pg_last_wal_receive_lsn() is NULL until something was received. The script was written after a test
# cluster had shown otherwise.
# Behaviour: after a failed attempt to connect, it is the beginning of the current WAL segment. The resource agent
# pgsqlms elects a primary by this value, so the server with the most data can lose against its own standby.
# Seen: "received 0/1000000, replayed more: t".
#
# Run as root with micromamba. The script fails if the behaviour has changed.
set -eu
work=$(mktemp -d)
pg() { setpriv --reuid=nobody --regid=nogroup --clear-groups env PATH="$work/env/bin" PGHOST="$work" "$@"; }
trap 'pg pg_ctl -s -D "$work/data" -m immediate stop || true; rm -rf "$work"' EXIT
cd "$work"
micromamba create -q -y -p "$work/env" -c conda-forge postgresql=17.4 >/dev/null
chown nobody .

pg initdb -A trust --no-sync data >/dev/null
printf '%s\n' "listen_addresses = ''" "unix_socket_directories = '$work'" \
    "primary_conninfo = 'host=$work/absent'" >>data/postgresql.conf
touch data/standby.signal
chown nobody data/standby.signal
pg pg_ctl -s -D data -l log start
timeout 20 sh -c 'until grep -q "could not connect to the primary" log; do sleep 0.2; done'
pg psql -Atd postgres -c "SELECT format('received %s, replayed more: %s', lsn, pg_last_wal_replay_lsn() > lsn)
    FROM pg_last_wal_receive_lsn() AS lsn" | grep 'received 0/1000000, replayed more: t'
