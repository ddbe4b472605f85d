---
- name: Make a folder for the new files
  ansible.builtin.tempfile:
    state: directory
  register: rosterd_balancer_stage
  check_mode: false
  changed_when: false

- name: Validate the files together, and install them
  block:
    - name: Open the folder to the daemon's user
      ansible.builtin.file:
        path: "{{ rosterd_balancer_stage.path }}"
        group: rosterd
        mode: "0750"
      check_mode: false
      changed_when: false

    - name: Copy the new files
      ansible.builtin.copy:
        src: "{{ rosterd_balancer_files }}/"
        dest: "{{ rosterd_balancer_stage.path }}/"
        mode: "0644"
        directory_mode: "0755"
      check_mode: false
      diff: false
      changed_when: false

    # As the daemon's user, since root can read certificates that the daemon cannot.
    - name: Validate them
      ansible.builtin.command:
        cmd: >-
          runuser --user rosterd -- rosterd check --json --settings rosterd.toml
          {{ '--template haproxy.cfg.j2' if (rosterd_balancer_files ~ '/haproxy.cfg.j2') is file else '' }}
        chdir: "{{ rosterd_balancer_stage.path }}"
      register: rosterd_balancer_check
      check_mode: false
      changed_when: false
      # With that finding, every balancer would give up the shared address.
      failed_when: >-
        rosterd_balancer_check.rc != 0
        or 'closed-check-port' in (rosterd_balancer_check.stdout | from_json).findings | map(attribute='id')

    # In one step, so that the daemon does not read a new template with the old settings.
    - name: Install them
      ansible.builtin.shell:
        cmd: cp --recursive --preserve=mode -- * /etc/rosterd/
        chdir: "{{ rosterd_balancer_stage.path }}"
      changed_when: true
  always:
    - name: Remove the folder
      ansible.builtin.file:
        path: "{{ rosterd_balancer_stage.path }}"
        state: absent
      check_mode: false
      changed_when: false
