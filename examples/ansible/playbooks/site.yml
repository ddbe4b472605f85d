---
- name: Run site.yml with the files beside the inventory
  ansible.builtin.import_playbook: ../site.yml
  vars:
    rosterd_default_folder: "{{ inventory_dir }}"
