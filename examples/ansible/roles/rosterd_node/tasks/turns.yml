---
# Runs each machine's rosterd_node_command, if it has one, and stops at the first that fails.
# `throttle` would go on after a failure, and a role cannot set `serial`. So one loop visits the machines.
- name: Note what this machine does in its turn
  ansible.builtin.set_fact:
    rosterd_node_turn: "{{ rosterd_node_command }}"

- name: Change the members one at a time
  when: rosterd_node_in_turn | length > 0
  block:
    - name: Change one member, and verify it # noqa: run-once[task]
      ansible.builtin.command:
        argv: "{{ hostvars[item].rosterd_node_turn }}"
        stdin: "{{ rosterd_node_input }}"
      delegate_to: "{{ item }}"
      loop: "{{ rosterd_node_in_turn }}"
      # Within the loop, the variable has the result of the previous machine.
      when: item == rosterd_node_in_turn | first or rosterd_node_turns.rc | default(1) == 0
      run_once: true
      register: rosterd_node_turns
      ignore_errors: true
      ignore_unreachable: true
      no_log: true
      changed_when: false
      failed_when: false

    - name: Report the change
      vars:
        rosterd_node_result: "{{ rosterd_node_turns.results | selectattr('item', 'eq', inventory_hostname) | first | default({}) }}"
        rosterd_node_words: "{{ rosterd_node_result.stderr | default('') or rosterd_node_result.msg | default('') }}"
      ansible.builtin.assert:
        that: rosterd_node_result.rc | default(1) == 0
        success_msg: "{{ rosterd_node_words or 'The tags were added' }}"
        fail_msg: >-
          {{ rosterd_node_words.splitlines()
          + (['With Ansible, name the services in rosterd_balancer_allow_down.'] if '--allow-down' in rosterd_node_words else [])
          + (['With Ansible, name it in rosterd_skip_balancers.'] if 'add --skip-balancer' in rosterd_node_words else []) }}
      when: rosterd_node_result != {} and rosterd_node_result is not skipped
      changed_when: rosterd_node_result.rc | default(1) == 0

    - name: Stop after a member that has failed
      ansible.builtin.assert:
        that: rosterd_node_failed_turn == ''
        fail_msg: "The run stops, since the change of {{ rosterd_node_failed_turn }} has failed"
        quiet: true
