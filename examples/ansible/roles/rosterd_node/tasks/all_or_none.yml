---
# Ansible ends a playbook only when a play has no host left. `any_errors_fatal` does not achieve that on every version:
# after an unreachable host, ansible-core 2.19 goes on with the next play.
- name: Stop the run if a machine has failed
  ansible.builtin.assert:
    that: ansible_play_hosts_all is subset(ansible_play_hosts)
    fail_msg: "The run stops because of {{ ansible_play_hosts_all | reject('in', ansible_play_hosts) | join(', ') }}"
    quiet: true
