---
- name: Run rejoin.yml with the files beside the inventory
  ansible.builtin.import_playbook: ../rejoin.yml
  vars:
    rosterd_default_folder: "{{ inventory_dir }}"
