---
# Gives a new route its servers: new machines join, and members get the tags that they lack. The main tasks do all else.
- name: Prepare the machine for the edit
  when: not ansible_check_mode
  block:
    - name: Read the tags
      ansible.builtin.import_tasks: tags.yml
      ignore_unreachable: true

    - name: Require a machine that has no service but those of the edit
      ansible.builtin.assert:
        that: rosterd_node_listed is reachable or not rosterd_node_is_awaited
        fail_msg: "{{ rosterd_node_awaited_error }}"
        quiet: true

    - name: Join a new machine
      when: rosterd_node_listed.rc | default(0) != 0 and rosterd_node_joins_early
      block:
        - name: Join before the edit
          ansible.builtin.include_tasks: join.yml
          vars:
            rosterd_node_is_early: true
      rescue:
        # The edit may be what the machine lacks, such as the right health check. The main tasks try again.
        - name: Go on without the machine, unless the edit waits for it
          ansible.builtin.assert:
            that: not rosterd_node_is_awaited
            fail_msg: "{{ rosterd_node_awaited_error }}"
            success_msg: "{{ inventory_hostname }} joins after the edit instead"

    - name: Prepare a member for its new tags
      when: rosterd_node_lacking | length > 0
      block:
        - name: Install rosterd-node, which verifies them
          ansible.builtin.include_tasks: packages.yml
          vars:
            rosterd_node_packages: [rosterd-node]

        - name: Record them
          ansible.builtin.import_tasks: record.yml
          vars:
            rosterd_node_record: "{{ rosterd_node_recorded + rosterd_node_lacking }}"

    - name: Add the tags
      ansible.builtin.import_tasks: turns.yml
      vars:
        rosterd_node_command: >-
          {{ ['rosterd-node', 'tag'] + rosterd_node_verify + rosterd_node_skip + ['--'] + rosterd_node_lacking
          if rosterd_node_lacking else [] }}
        rosterd_node_input: ""
