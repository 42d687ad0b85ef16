# SPDX-License-Identifier: LGPL-2.1-or-later
resource r0 {
    device /dev/drbd0;
    disk /dev/vg0/r0;
    meta-disk internal;

    net {
        protocol C;
    }
    # Without these two sections, a failover can lose acknowledged writes; see synod-drbd(8).
    disk {
        fencing resource-and-stonith;
        # Only for speed: no failover is possible during a resynchronization, which by default yields to the
        # database down to 250 KiB/s.
        c-min-rate 20M;
    }
    handlers {
        fence-peer "/usr/lib/synod/synod-drbd fence-peer";
        unfence-peer "/usr/lib/synod/synod-drbd unfence-peer";
        split-brain "/usr/lib/synod/synod-drbd split-brain";
    }

    on node1 {
        address 198.51.100.1:7789;
    }
    on node2 {
        address 198.51.100.2:7789;
    }
}
