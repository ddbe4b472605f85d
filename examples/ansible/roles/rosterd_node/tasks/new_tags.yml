---
# Only adds tags, which takes no traffic from anybody. The role's main tasks do all else, and report what fails here.
- name: Give a member the tags that it lacks # noqa: ignore-errors
  when: >-
    not ansible_check_mode
    and rosterd_node_tags | length > 0
    and rosterd_node_tags.values() | select('boolean') | list | length == 0
  ignore_errors: true
  ignore_unreachable: true
  block:
    - name: List the member's tags
      ansible.builtin.command: rosterd-node tag
      register: rosterd_node_listed
      changed_when: false
      failed_when: false

    - name: Add the tags
      vars:
        rosterd_node_present: "{{ rosterd_node_listed.stdout_lines | map('regex_replace', '=.*', '') | list }}"
        rosterd_node_lacking: >-
          {{ rosterd_node_tags.items() | rejectattr(1, 'none') | rejectattr(0, 'in', rosterd_node_present)
          | map('join', '=') | list }}
      ansible.builtin.command:
        argv: "{{ ['rosterd-node', 'tag', '--', rosterd_node_lacking] | flatten }}"
      when: rosterd_node_listed.rc | default(1) == 0 and rosterd_node_lacking | length > 0
      changed_when: true
