---
- name: Ask whether this balancer is in a cluster
  ansible.builtin.command: rosterd-node status
  register: rosterd_balancer_member
  changed_when: false
  failed_when: false

# Any member will do, so a first balancer that was installed anew joins the others. Without one, init creates the cluster.
- name: Ask the other balancers for a token
  ansible.builtin.command: rosterd-node token --json --hours 1
  delegate_to: "{{ item }}"
  loop: "{{ rosterd_balancer_hosts | difference([inventory_hostname]) if rosterd_balancer_member.rc else [] }}"
  register: rosterd_balancer_tokens
  no_log: true
  changed_when: false
  failed_when: false

- name: Run rosterd init
  vars:
    rosterd_balancer_token: >-
      {{ rosterd_balancer_tokens.results | selectattr('rc', 'eq', 0)
      | map(attribute='stdout') | map('from_json') | map(attribute='token') | first | default('') }}
  ansible.builtin.command:
    argv: >-
      {{ ['rosterd', 'init', '--json', '--swap' if rosterd_balancer_swap | bool else '--prepare']
      + (['--join', '-'] if rosterd_balancer_token else []) + rosterd_balancer_options }}
    stdin: "{{ rosterd_balancer_token }}"
  register: rosterd_balancer_init
  no_log: true
  changed_when: (rosterd_balancer_init.stdout | default('{}', true) | from_json).changed | default(false)
  failed_when: false

- name: Report its error, which no_log hides
  ansible.builtin.assert:
    that: rosterd_balancer_init.rc == 0
    fail_msg: "{{ rosterd_balancer_init.stderr }}"
    quiet: true
