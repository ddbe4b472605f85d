---
# Sets rosterd_node_status, which is empty for a machine that is no member. A query can be lost, so it is repeated.
- name: Ask the balancers about this machine
  ansible.builtin.command:
    argv: "{{ ['rosterd-node', 'status', '--json'] + rosterd_node_skip }}"
  register: rosterd_node_asked
  until: rosterd_node_status.unknown | default([]) | length == 0 or rosterd_node_asked.attempts | default(1) >= 3
  retries: 3
  delay: 2
  check_mode: false
  changed_when: false
  failed_when: false

# A drain would wait for that balancer in vain, and leave the machine out of the traffic.
- name: Require that every balancer responds
  ansible.builtin.assert:
    that: rosterd_node_status.unknown | default([]) | length == 0
    fail_msg: >-
      {{ inventory_hostname }} is left as it is.
      {% for name in rosterd_node_status.unknown | default([]) %}
      {{ name }} gives no verdict, since {{ rosterd_node_status.balancers[name].unknown }}.
      {% endfor %}
      To go on without a balancer, name it in rosterd_skip_balancers
    quiet: true
