---
# no_log hides a task's error too. So the tasks with the token never fail, and the next task reports for them.
- name: Ask the balancers for a token # noqa: run-once[task]
  ansible.builtin.command: rosterd-node token --json --hours 1
  delegate_to: "{{ item }}"
  loop: "{{ rosterd_node_issuers }}"
  run_once: true
  register: rosterd_node_tokens
  # With run_once or any_errors_fatal, ignore_unreachable alone would still end the play.
  ignore_errors: true
  ignore_unreachable: true
  no_log: true
  check_mode: false
  changed_when: false
  failed_when: false

- name: Require the token of one of them
  ansible.builtin.assert:
    that: rosterd_node_token != ''
    fail_msg: >-
      No balancer gives a token.
      {% for each in rosterd_node_tokens.results %}
      {{ each.item }}: {{ each.stderr | default('') or each.msg | default('') }}
      {% endfor %}
    quiet: true
