---
- name: Refuse tags that YAML has read as booleans
  ansible.builtin.assert:
    that: rosterd_node_tags.values() | select('boolean') | list | length == 0
    fail_msg: Write values such as "yes" in quotes in rosterd_node_tags
    quiet: true

# It fails on a machine that is no member.
- name: List the member's tags
  ansible.builtin.command: rosterd-node tag
  register: rosterd_node_listed
  check_mode: false
  changed_when: false
  failed_when: false

- name: Read which tags this role has set
  ansible.builtin.slurp:
    src: "{{ rosterd_node_kept }}/tags"
  register: rosterd_node_slurped
  when: rosterd_node_listed is reachable
  failed_when: false
