---
- name: Require one balancer at a time
  ansible.builtin.assert:
    that: ansible_play_batch | length == 1
    fail_msg: "Give this play `serial: 1`, or each new balancer would create a cluster of its own"
    quiet: true

- name: Install rosterd
  ansible.builtin.import_role:
    name: rosterd_node
    tasks_from: packages.yml
  vars:
    rosterd_node_packages: [rosterd-node, rosterd]

# Unlike `template`, `copy` leaves rosterd's Jinja as it is.
- name: Compare the settings and the template
  ansible.builtin.copy:
    src: "{{ rosterd_balancer_files }}/"
    dest: /etc/rosterd/
    mode: "0644"
  check_mode: true
  register: rosterd_balancer_edit

- name: Validate and install them # noqa: no-handler
  ansible.builtin.import_tasks: files.yml
  when: rosterd_balancer_edit is changed

- name: Set up the balancer
  ansible.builtin.include_tasks: init.yml
  when: not ansible_check_mode

- name: Wait until HAProxy has the edit
  ansible.builtin.command: rosterd reload --if-changed
  when: not ansible_check_mode and rosterd_balancer_edit is changed and (rosterd_balancer_init.stdout | from_json).serves
  changed_when: false
