-- SPDX-License-Identifier: LGPL-2.1-or-later
\set password `grep -m 1 :5433:.:replicator: ~/.pgpass | cut -d : -f 5`
CREATE USER replicator REPLICATION PASSWORD :'password';
