# SPDX-License-Identifier: LGPL-2.1-or-later
scope: shop

etcd3:
  hosts: node1:2379,node2:2379,node3:2379
  protocol: https
  cacert: /etc/patroni/etcd.crt
  cert: /etc/patroni/etcd.crt
  key: /etc/patroni/etcd.key

bootstrap:
  dcs:
    ttl: 20
    loop_wait: 2
    retry_timeout: 8
    synchronous_mode: true
    postgresql:
      use_pg_rewind: true
  initdb:
    - encoding: UTF8
    - data-checksums

# Keep this section last: make-secrets appends its passwords, and the section restapi.
postgresql:
  # All addresses, so that the server accepts the floating address when that arrives.
  listen: 0.0.0.0:5433
  use_unix_socket: true
  use_unix_socket_repl: true
  bin_dir: /usr/lib/postgresql/17/bin
  data_dir: /var/lib/postgresql/17/patroni
  pgpass: /var/lib/postgresql/patroni.pgpass
  parameters:
    unix_socket_directories: /run/postgresql
  pg_hba:
    - local all all peer
    - local replication all scram-sha-256
    - host all,replication all 192.0.2.0/24 scram-sha-256
