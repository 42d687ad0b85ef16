# SPDX-License-Identifier: LGPL-2.1-or-later
"""The replicated state of a cluster, and the commands that change it. Nothing here does I/O.

The log and the state; start reading here:

- commands, encoding: the entries of the log, and their bytes.
- rows: the data of each unit and of each node.
- state_tables: the data of the whole state, and the queries about it.
- state: applies an entry; node_life_cycle and desired_states have its rules for nodes and for units.
- snapshot: the bytes of the state.
- levels: which commands and fields every member can apply.
- generation: the state after a recovery, and the commands that restore a backup.

Units:

- spec, spec_keys: a unit's parsed annotation, and the terms in which it declares its keys.
- placement, spec_index: the values of placement settings; the indexes of annotations.
- node_names: the names in an annotation that belong to no member.
- adoption: which annotation applies, and what becomes of pre-existing instances.
- instances: when the row of a stopped template instance is removed.
- transaction: the desired states that follow from the dependencies.
- providers: the providers that a takeover starts.
- addresses: the start and the stop of an address that a unit gains or loses.
- obstacles: the rules that keep a unit off a node.
- grants: grants, the targets of moves, and start locks.
- anchors: the entry that frees grants from the lease.
- unit_recovery, failures: whether and where a failed unit starts again; ``synodctl reset-failed``.
- node_checks, failback: what the results of NodeCheck= mean, and when a unit may fail back.
- timers: the next run of a timer.
- disks, disk_rules: what the nodes see of the devices of mounts, and where these may start.
- data_reports, data: where services keep their data, and which nodes that leaves them.
- proofs, shared_storage: which units and locks of a lost node each kind of proof ends.
- reservations: which node may reserve the disks below a unit, and which must.
- job_notes: the slow and the refused jobs of a unit on each node.
- ocf, ocf_rules: the instances of OCF clones, and the rules for their commands.
- copies: which copies of a replicated device are current.
- files/: the unit files that the cluster distributes.

Nodes and the cluster:

- members: join tokens and admission.
- attributes: the attributes of nodes, conditions on them, and the properties of the cluster.
- facts: the attributes that say what data a node has.
- parents: the preferences of ``synodctl set-parent``.
- alarms: the alarms, and how they end.
- tickets, sites/: tickets; the registry that sites share, and this cluster's copy of it.
- events/: the events that are derived from the entries, and their causes.

Programs that use org.synod1(5):

- applications, node_events: pass commands and the changes of nodes to the next three.
- locks, groups, inhibitors: holders and queues; the view of the process groups; delays of takeovers.

Local to a node, and not replicated:

- unit_state: a unit's state in systemd's terms, and the names of its helper units.
- stop_origin: why PID 1 stops a unit that no request has named.
- saved_state: what an agent passes to the next agent of the same boot.
- local_locks: the descriptors of locks that programs have received.
"""
