---
- name: Make a folder for the new files, which only root can read
  ansible.builtin.tempfile:
    state: directory
  register: rosterd_balancer_stage
  check_mode: false
  changed_when: false

- name: Give the files to rosterd apply
  block:
    # Unlike `template`, `copy` leaves rosterd's Jinja as it is. It decrypts the files of ansible-vault.
    - name: Copy the new files
      ansible.builtin.copy:
        src: "{{ item.value }}/"
        dest: "{{ rosterd_balancer_stage.path }}/{{ item.key }}/"
        # A file that its source hides from others would become private.
        mode: "{{ '0644' if item.key == 'public' else '0600' }}"
        directory_mode: "{{ '0755' if item.key == 'public' else '0700' }}"
      loop: >-
        {{ {'public': rosterd_balancer_files, 'private': rosterd_balancer_private_files}
        | dict2items | selectattr('value') | list }}
      loop_control:
        label: "{{ item.key }}"
      check_mode: false
      diff: false
      changed_when: false

    - name: Run rosterd apply
      ansible.builtin.command:
        argv: "{{ rosterd_balancer_apply | flatten }}"
      register: rosterd_balancer_edit
      check_mode: false
      changed_when: not rosterd_balancer_only_validates and rosterd_balancer_outcome.changed | default(false)
      failed_when: false
  always:
    - name: Remove the folder
      ansible.builtin.file:
        path: "{{ rosterd_balancer_stage.path }}"
        state: absent
      check_mode: false
      diff: false
      changed_when: false

- name: Show the edit
  ansible.builtin.debug:
    var: rosterd_balancer_outcome.diff
  when: rosterd_balancer_outcome.diff | default([]) | length > 0

- name: Show the servers that would come and go
  ansible.builtin.debug:
    var: rosterd_balancer_outcome.servers
  when: not rosterd_balancer_only_validates and (rosterd_balancer_outcome.servers | default({}, true)).values() | select | list | length > 0

- name: Show the files that the edit deletes
  ansible.builtin.debug:
    msg:
      deleted: "{{ rosterd_balancer_outcome.deleted }}"
      kept_in: "{{ rosterd_balancer_outcome.kept_in }}"
  when: not rosterd_balancer_only_validates and rosterd_balancer_outcome.deleted | default([]) | length > 0

# Exit code 2 is that of a missing command: --check has not installed the packages that have it.
- name: Require that the edit has passed
  ansible.builtin.assert:
    that: rosterd_balancer_edit.rc == 0 or (ansible_check_mode and rosterd_balancer_edit.rc == 2)
    fail_msg: >-
      {{ (rosterd_balancer_edit.stderr or rosterd_balancer_edit.msg).splitlines()
      + (['With Ansible, put those names in rosterd_balancer_allow_down.'] if '--allow-down' in rosterd_balancer_edit.stderr else [])
      + (['With Ansible, name the ids in rosterd_balancer_accept.'] if 'add --accept' in rosterd_balancer_edit.stderr else []) }}
    quiet: true

- name: Show the warnings
  ansible.builtin.debug:
    var: rosterd_balancer_edit.stderr_lines
  when: not rosterd_balancer_only_validates and rosterd_balancer_edit.stderr != ''
