---
- name: Record which tags this role sets
  ansible.builtin.copy:
    content: "{{ rosterd_node_record | unique | sort | to_json }}"
    dest: "{{ rosterd_node_kept }}/tags"
    mode: "0644"
  when: rosterd_node_record | unique | sort != rosterd_node_recorded and not ansible_check_mode
  diff: false
