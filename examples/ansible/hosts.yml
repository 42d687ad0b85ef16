# SPDX-License-Identifier: LGPL-2.1-or-later
synod:
  hosts:
    node1:
      synod_attributes: {rack: r1}
    node2:
      synod_attributes: {rack: r2}
    node3:
      synod_role: witness
  vars:
    synod_cluster: shop
    synod_unit_files: [hello.service]
    synod_started_units: [hello.service]
