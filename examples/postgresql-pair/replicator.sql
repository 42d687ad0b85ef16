-- SPDX-License-Identifier: LGPL-2.1-or-later
\set password `grep -m 1 :5432:.:replicator: ~/.pgpass | cut -d : -f 5`
CREATE USER replicator REPLICATION PASSWORD :'password';
-- For pg_rewind.
GRANT EXECUTE ON FUNCTION
    pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean),
    pg_read_binary_file(text), pg_read_binary_file(text, bigint, bigint, boolean)
    TO replicator;
