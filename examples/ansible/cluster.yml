# SPDX-License-Identifier: LGPL-2.1-or-later
# Builds a cluster from the Debian machines in the group "synod", or adds the new ones. See README.md.

- name: Build the cluster
  hosts: synod
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    # Without pipelining, Ansible would write a task's arguments, and so the token, to a file on the node.
    ansible_pipelining: true
    packages: [python3-synod, synod-fence, synod]
    package_cache: /var/cache/synod-packages
    role: "{{ synod_role | default('automatic') }}"
    address_options: "{{ synod_addresses | default([]) | map('regex_replace', '^', '--address=') | list }}"
  tasks:
    # A host that is left out may already have the cluster, and the others would create a second one.
    - name: Check the command line
      ansible.builtin.assert:
        that:
          - groups.synod | difference(ansible_play_hosts) | length == 0
          - not ansible_check_mode
          - synod_cluster is defined
        fail_msg: Set synod_cluster, and run this playbook without --limit and --check.
        quiet: true
      run_once: true

    - name: Look for Synod
      ansible.builtin.command: dpkg-query --show --showformat '${db:Status-Status}' synod
      register: package
      changed_when: false
      failed_when: package.rc not in [0, 1]

    # An upgrade would restart all agents at once; see synod-operations(7) for a rolling upgrade.
    - name: Install Synod where it is missing
      when: package.stdout != 'installed'
      block:
        - name: Check that packages/ has one file of each package
          ansible.builtin.assert:
            that: query('fileglob', playbook_dir ~ '/packages/' ~ item ~ '_*.deb') | length == 1
            quiet: true
          loop: "{{ packages }}"

        - name: Copy the packages
          ansible.builtin.copy:
            src: "{{ lookup('fileglob', playbook_dir ~ '/packages/' ~ item ~ '_*.deb') }}"
            dest: "{{ package_cache }}/"
            mode: "0644"
          loop: "{{ packages }}"
          register: copies

        - name: Update the package lists
          ansible.builtin.apt:
            update_cache: true

        # The module apt resolves the dependencies of each file alone, and these files depend on each other.
        - name: Install the packages
          ansible.builtin.command:
            argv: "{{ ['apt-get', 'install', '--yes'] + copies.results | map(attribute='dest') | list }}"
          environment:
            DEBIAN_FRONTEND: noninteractive
          changed_when: true

    - name: Ask the agent for its membership
      ansible.builtin.command: synodctl status --json=short
      register: reply
      changed_when: false
      # 6 means no member or degraded mode. A degraded agent may be a member whose log is damaged.
      failed_when: reply.rc not in [0, 6] or 'trouble' in reply.stdout | from_json

    - name: Record the membership
      ansible.builtin.set_fact:
        before: "{{ status }}"
        may_administer: "{{ own.joined_as | default(role) in ['automatic', 'voter'] }}"
        old_attributes: "{{ own.attributes | default({}) }}"
      vars:
        status: "{{ reply.stdout | from_json }}"
        own: "{{ status.nodes | selectattr('name', 'eq', status.node) | first if status.member else {} }}"

    - name: List the members
      ansible.builtin.set_fact:
        members: >-
          {{ groups.synod | map('extract', hostvars) | selectattr('before.member')
             | map(attribute='inventory_hostname') | list }}
      run_once: true

    - name: Check that the members are in the same cluster
      ansible.builtin.assert:
        that:
          - before.cluster == synod_cluster
          - before.cluster_id == hostvars[members[0]].before.cluster_id
        fail_msg: "{{ inventory_hostname }} is a member of another cluster; see: synodctl status"
        quiet: true
      when: before.member

    - name: Choose the node that administers the cluster
      ansible.builtin.set_fact:
        administrator: >-
          {{ (members or groups.synod) | map('extract', hostvars) | selectattr('may_administer')
             | map(attribute='inventory_hostname') | first
             | mandatory('The group synod needs a member that is neither a witness nor a satellite.') }}
      run_once: true

    - name: Create the cluster
      when: members | length == 0 and inventory_hostname == administrator
      block:
        - name: Run synodctl init
          ansible.builtin.command:
            argv: "{{ ['synodctl', 'init', '--json=short', '--name', synod_cluster] + address_options }}"
          register: created
          changed_when: created.rc == 0
          failed_when: false
          no_log: true

        # no_log also hides the reason for a failure. synodctl prints no token on standard error.
        - name: Report a failure of synodctl init
          ansible.builtin.fail:
            msg: "{{ created.stderr }}"
          when: created.rc != 0

        - name: Revoke the token that synodctl init has printed, by its public ID
          ansible.builtin.command: synodctl revoke-token {{ (created.stdout | from_json).token.split('.')[0] }}
          changed_when: true
          no_log: true

    - name: Join the cluster
      when: not before.member and inventory_hostname != administrator
      block:
        - name: Ask for the address of a member
          ansible.builtin.command: synodctl status --json=short
          delegate_to: "{{ administrator }}"
          register: contact
          changed_when: false

        - name: Create a token
          ansible.builtin.command: synodctl token --ttl 10min {{ '' if role == 'automatic' else '--role ' ~ role }}
          delegate_to: "{{ administrator }}"
          register: token
          changed_when: token.rc == 0
          failed_when: false
          no_log: true

        - name: Run synodctl join
          ansible.builtin.command:
            argv: "{{ ['synodctl', 'join', member.address, '--token-file', '-'] + address_options }}"
            stdin: "{{ token.stdout }}"
          vars:
            status: "{{ contact.stdout | from_json }}"
            member: "{{ status.nodes | selectattr('name', 'eq', status.node) | first }}"
          when: token.rc == 0
          register: joined
          changed_when: joined.rc == 0
          failed_when: false
          no_log: true

        - name: Report a failure to join
          ansible.builtin.fail:
            msg: "{{ joined.stderr | default(token.stderr) }}"
          when: token.rc != 0 or joined.rc != 0

    - name: Wait for the quorum
      ansible.builtin.command: synodctl quorum --json=short
      register: quorum
      changed_when: false
      until: quorum.rc == 0
      retries: 15
      delay: 2

    - name: Set the attributes
      ansible.builtin.command:
        argv: [synodctl, set-attribute, --, "{{ (quorum.stdout | from_json).node }}", "{{ item.key }}", "{{ item.value }}"]
      loop: "{{ synod_attributes | default({}) | dict2items }}"
      when: old_attributes.get(item.key, '') != item.value | string
      changed_when: true

    - name: Install the unit files
      when: inventory_hostname == administrator and synod_unit_files | default([]) | length > 0
      block:
        - name: Copy the unit files
          ansible.builtin.copy:
            src: units/
            dest: /var/cache/synod-units/
            mode: preserve # synodctl refuses a private file

        - name: Check and distribute the unit files
          ansible.builtin.command:
            argv: "{{ ['synodctl', 'apply', '--all-nodes', '--json=short', '--'] + synod_unit_files }}"
            chdir: /var/cache/synod-units
          register: applied
          changed_when: applied.rc == 0 and (applied.stdout | from_json).changed

    - name: Start the units
      synod_unit:
        name: "{{ item }}"
        state: started
      loop: "{{ synod_started_units | default([]) }}"
      when: inventory_hostname == administrator
