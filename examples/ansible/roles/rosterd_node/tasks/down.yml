---
- name: Ask the balancers about their services # noqa: run-once[task]
  ansible.builtin.command: rosterd status --json --unhealthy
  delegate_to: "{{ item }}"
  loop: "{{ rosterd_node_balancers }}"
  run_once: true
  register: rosterd_node_statuses
  ignore_errors: true
  ignore_unreachable: true
  check_mode: false
  changed_when: false
  failed_when: false

# The run has done what it was asked to, so it does not fail. An ignored failure is red, and counts in the recap.
- name: Name each service that is down # noqa: run-once[task] ignore-errors
  vars:
    rosterd_node_down: |-
      {% for each in rosterd_node_statuses.results if each.stdout | default('') %}
      {% for problem in (each.stdout | from_json).problems | default([])
         if [problem.kind, problem.severity] in rosterd_node_outages %}
      {{ each.item }}: {{ problem.text }}
      {% endfor %}
      {% endfor %}
  ansible.builtin.fail:
    msg: "{{ rosterd_node_down.splitlines() }}"
  when: rosterd_node_down | default('', true) != ''
  run_once: true
  ignore_errors: true
