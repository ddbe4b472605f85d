---
# Without a token, `rosterd init` uses the stored gossip key, or else creates a cluster.
- name: Look for this balancer's gossip key
  ansible.builtin.stat:
    path: "{{ rosterd_balancer_keyring }}"
    get_checksum: false
  register: rosterd_balancer_own_key

- name: Look for the gossip keys of the other balancers
  ansible.builtin.stat:
    path: "{{ rosterd_balancer_keyring }}"
    get_checksum: false
  delegate_to: "{{ item }}"
  loop: "{{ [] if rosterd_balancer_own_key.stat.exists else rosterd_balancer_others }}"
  register: rosterd_balancer_keys
  ignore_errors: true
  ignore_unreachable: true

- name: Require that each of them is reached, and has no key
  ansible.builtin.assert:
    that: not item.stat.exists | default(true)
    fail_msg: >-
      {{ inventory_hostname }} would create a second cluster: {{ item.item }}
      {{ 'has a gossip key, but gives no token. Run `systemctl start rosterd-agent` there' if item.stat is defined
      else 'is not reached, and may be in a cluster. Start it' }}, or name it in rosterd_skip_balancers
    quiet: true
  loop: "{{ rosterd_balancer_keys.results }}"
  loop_control:
    label: "{{ item.item }}"
