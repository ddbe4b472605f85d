---
- name: Read the tags
  ansible.builtin.import_tasks: tags.yml

- name: Join a new machine
  ansible.builtin.import_tasks: join.yml

# A member that gets its exact name is out of service for some seconds, so it takes its turn too.
- name: Give a member its tags and its name
  ansible.builtin.import_tasks: turns.yml
  vars:
    rosterd_node_command: >-
      {{ rosterd_node_join | flatten + rosterd_node_verify
      if rosterd_node_plan.changes | default([]) | reject('eq', 'agent') | list and not ansible_check_mode else [] }}
    rosterd_node_input: "{{ rosterd_node_token }}"

- name: Forget the tags that are gone
  ansible.builtin.import_tasks: record.yml
  vars:
    rosterd_node_record: "{{ rosterd_node_pairs }}"
