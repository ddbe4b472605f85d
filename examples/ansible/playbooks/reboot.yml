---
- name: Run reboot.yml with the files beside the inventory
  ansible.builtin.import_playbook: ../reboot.yml
  vars:
    rosterd_default_folder: "{{ inventory_dir }}"
