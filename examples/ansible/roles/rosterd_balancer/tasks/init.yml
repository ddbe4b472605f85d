---
- name: Set up the balancer
  when: not ansible_check_mode and inventory_hostname not in rosterd_balancer_skipped
  block:
    - name: Ask whether this balancer is in a cluster
      ansible.builtin.command: rosterd-node status
      register: rosterd_balancer_member
      changed_when: false
      failed_when: false

    # Any member will do, so a first balancer that was installed anew joins the others.
    - name: Ask the other balancers for a token
      ansible.builtin.command: rosterd-node token --json --hours 1
      delegate_to: "{{ item }}"
      loop: "{{ rosterd_balancer_others if rosterd_balancer_member.rc | default(0) else [] }}"
      register: rosterd_balancer_tokens
      ignore_errors: true
      ignore_unreachable: true
      no_log: true
      changed_when: false
      failed_when: false

    - name: Require that this balancer creates no second cluster
      ansible.builtin.include_tasks: first.yml
      when: rosterd_balancer_member.rc != 0 and rosterd_balancer_token == ''

    - name: Run rosterd init
      ansible.builtin.command:
        argv: >-
          {{ ['rosterd', 'init', '--json', '--swap' if rosterd_balancer_swap | bool else '--prepare']
          + (['--join', '-'] if rosterd_balancer_token else []) + rosterd_balancer_accepting + rosterd_balancer_options }}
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
