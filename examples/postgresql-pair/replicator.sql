-- SPDX-License-Identifier: LGPL-2.1-or-later
CREATE USER replicator REPLICATION PASSWORD 'secret';
-- For pg_rewind.
GRANT EXECUTE ON FUNCTION
    pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean),
    pg_read_binary_file(text), pg_read_binary_file(text, bigint, bigint, boolean)
    TO replicator;
