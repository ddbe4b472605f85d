---
- name: Say which balancer is left out
  ansible.builtin.debug:
    msg: "{{ inventory_hostname }} is in rosterd_skip_balancers, and keeps its packages and files"
  when: inventory_hostname in rosterd_balancer_skipped

- name: Install the packages and the files
  when: inventory_hostname not in rosterd_balancer_skipped
  block:
    - name: Require one balancer at a time
      ansible.builtin.assert:
        that: ansible_play_batch | length == 1
        fail_msg: "Give this play `serial: 1`, or each new balancer would create a cluster of its own"
        quiet: true

    - name: Install rosterd
      ansible.builtin.import_role:
        name: rosterd_node
        tasks_from: packages
      vars:
        rosterd_node_packages: [rosterd-node, rosterd]

    - name: Ask whether HAProxy is rosterd's
      ansible.builtin.stat:
        path: /etc/systemd/system/haproxy.service.d/rosterd.conf
      register: rosterd_balancer_drop_in

    # Without waiting: it may need the edit to become ready.
    - name: Start the daemon, which has to load the edit
      ansible.builtin.systemd:
        name: rosterd
        state: started
        no_block: true
      when: rosterd_balancer_drop_in.stat.exists

    - name: Apply the edit
      ansible.builtin.import_tasks: files.yml
      vars:
        rosterd_balancer_only_validates: false

- name: Set up the balancer
  ansible.builtin.import_tasks: init.yml
