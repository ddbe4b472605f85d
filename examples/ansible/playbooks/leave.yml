---
- name: Run leave.yml with the files beside the inventory
  ansible.builtin.import_playbook: ../leave.yml
  vars:
    rosterd_default_folder: "{{ inventory_dir }}"
