---
# Joins the machines that are no members, all at once. For a member, it only finds what has to change.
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

# Before they are set, so that a run that stops midway forgets none.
- name: Record the new tags
  ansible.builtin.import_tasks: record.yml
  vars:
    rosterd_node_record: "{{ rosterd_node_recorded + rosterd_node_pairs }}"

- name: Join
  ansible.builtin.command:
    argv: "{{ rosterd_node_join | flatten + (['--allow-no-service'] if rosterd_node_is_early | default(false) else []) }}"
    stdin: "{{ rosterd_node_token }}"
  when: "'agent' in rosterd_node_plan.changes | default([]) and not ansible_check_mode"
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
