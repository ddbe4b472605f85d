---
- name: Refuse tags that YAML has read as booleans
  ansible.builtin.assert:
    that: rosterd_node_tags.values() | select('boolean') | list | length == 0
    fail_msg: Write values such as "yes" in quotes in rosterd_node_tags
    quiet: true

- name: Install rosterd-node
  ansible.builtin.import_tasks: packages.yml
  vars:
    rosterd_node_packages: [rosterd-node]

- name: Get a token
  ansible.builtin.import_tasks: token.yml

- name: Ask what a join would change
  ansible.builtin.command:
    argv: "{{ rosterd_node_join | flatten + ['--dry-run'] }}"
    stdin: "{{ rosterd_node_token }}"
  register: rosterd_node_dry_run
  no_log: true
  check_mode: false
  changed_when: ansible_check_mode and rosterd_node_plan.changed | default(false)
  failed_when: false

- name: Require that the machine can join without a leave
  ansible.builtin.assert:
    that: rosterd_node_dry_run.rc == 0
    fail_msg: >-
      {{ rosterd_node_dry_run.stderr or rosterd_node_dry_run.msg }}{{
      '. The playbook rejoin.yml does that for one machine at a time.' if rosterd_node_plan.conflicts | default([]) else '' }}
    quiet: true

- name: Join
  ansible.builtin.command:
    argv: "{{ rosterd_node_join | flatten }}"
    stdin: "{{ rosterd_node_token }}"
  when: rosterd_node_plan.changed and not ansible_check_mode
  # A member that gets its exact name is out of service for some seconds.
  throttle: "{{ 1 if 'name' in rosterd_node_plan.changes else 0 }}"
  register: rosterd_node_joined
  no_log: true
  changed_when: (rosterd_node_joined.stdout | default('{}', true) | from_json).changed | default(false)
  failed_when: false

- name: Report the join
  ansible.builtin.assert:
    that: rosterd_node_joined.rc == 0
    success_msg: "{{ rosterd_node_joined.stderr }}"
    fail_msg: "{{ rosterd_node_joined.stderr }}"
  when: rosterd_node_joined is not skipped
