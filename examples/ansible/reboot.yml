# SPDX-License-Identifier: LGPL-2.1-or-later
# Reboots the nodes that have /run/reboot-required, one at a time, and stops at the first problem. See README.md.

- name: Check all nodes
  hosts: synod
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    ansible_pipelining: true
    # Two machines without fence devices always have these warnings. They do not concern an orderly reboot.
    standing: &standing >-
      .* are not a failover pair: .* wait for 'synodctl confirm-off'|[^;]+; it could not fail over from \S+ \S+ has no watchdog[^;]*$
    problems: &problems >-
      {{ (reply.stdout | from_json).problems | rejectattr('health', 'eq', 'ok')
         | map(attribute='text') | reject('match', standing) | list }}
  tasks:
    # Only the affected node reports some problems, such as a full disk.
    - name: Check the health
      ansible.builtin.command: synodctl is-healthy --json=short
      register: reply
      changed_when: false
      failed_when: reply.rc not in (0, 1) or problems | length > 0
      check_mode: false

    - name: Look for /run/reboot-required
      ansible.builtin.stat:
        path: /run/reboot-required
      register: request

- name: Reboot one node at a time
  hosts: synod
  become: true
  gather_facts: false
  # Ansible ends the playbook when all hosts of a batch have failed, so here at the first failure.
  serial: 1
  vars:
    ansible_pipelining: true
    standing: *standing
    problems: *problems
    after: "{{ reply.stdout | from_json }}"
    # One of two machines gives its vote up when it shuts down.
    is_pair: "{{ before.nodes | rejectattr('state', 'eq', 'left') | map(attribute='role') | list == ['voter', 'voter'] }}"
    attempts: "{{ synod_wait_sec | default(300) | int // 2 }}"
  tasks:
    - name: Reboot the node if that is required
      when: request.stat.exists
      block:
        - name: Read the state of the cluster
          ansible.builtin.command: synodctl status --json=short
          register: reply
          changed_when: false
          check_mode: false

        - name: Remember the state
          ansible.builtin.set_fact:
            before: "{{ after }}"

        # In a healthy cluster, all voters are online.
        - name: Check that the cluster is healthy
          ansible.builtin.assert:
            that: problems | length == 0
            fail_msg: "{{ problems | join('; ') }}"
            quiet: true

        - name: Check that the other voters are a majority
          ansible.builtin.assert:
            that: is_pair or before.voters | reject('eq', before.node) | list | length > before.voters | length / 2
            fail_msg: "The quorum may depend on {{ before.node }}; see: synodctl quorum"
            quiet: true

        - name: End a dry run
          ansible.builtin.meta: end_host
          when: ansible_check_mode

        - name: Move the units away
          block:
            - name: Drain the node
              ansible.builtin.command: synodctl drain --wait {{ before.node }}
              changed_when: true

            # A drain can take minutes. Meanwhile a node may fail, or another run may drain a second node.
            - name: Read the state again
              ansible.builtin.command: synodctl status --json=short
              register: reply
              changed_when: false

            - name: Check that the other nodes are still online
              ansible.builtin.assert:
                that:
                  - after.nodes | rejectattr('state', 'in', ['online', 'left']) | map(attribute='name') | list == [after.node]
                  - is_pair or after.voters | reject('eq', after.node) | list | length > after.voters | length / 2
                  - after.health != 'critical' and not after.paused
                fail_msg: "{{ after.problems | map(attribute='text') | join('; ') }}"
                quiet: true
          rescue:
            # A unit that no other node can run is down until this node may run it again.
            - name: Undo the drain
              ansible.builtin.command: synodctl undrain {{ before.node }}
              changed_when: true

            - name: Stop
              ansible.builtin.fail:
                msg: "{{ before.node }} was not rebooted, because of the error above."

        - name: Reboot
          ansible.builtin.reboot:
            reboot_timeout: "{{ synod_reboot_sec | default(900) }}"

        - name: Wait until the node is back in the cluster
          ansible.builtin.command: synodctl status --json=short
          register: reply
          changed_when: false
          until: reply.rc == 0 and (after.nodes | selectattr('name', 'eq', after.node) | first).state == 'drained'
          retries: "{{ attempts }}"
          delay: 2

        - name: Undrain the node
          ansible.builtin.command: synodctl undrain {{ before.node }}
          changed_when: true

        # A unit that is still starting counts as healthy, but the next node may have its only active instance.
        - name: Wait until the cluster is healthy, and the units have all their instances again
          ansible.builtin.command: synodctl status --json=short
          register: reply
          changed_when: false
          until: reply.rc == 0 and problems | length == 0 and incomplete_units | trim == ''
          retries: "{{ attempts }}"
          delay: 2
          vars:
            incomplete_units: >-
              {% set old = before.units | items2dict(key_name='unit', value_name='instances') %}
              {% for unit in after.units if unit.placed_on
                 and unit.instances | selectattr('state', 'eq', 'active') | list | length
                 < old.get(unit.unit, []) | selectattr('state', 'eq', 'active') | list | length %}
              {{ unit.unit }}
              {% endfor %}
