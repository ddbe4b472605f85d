---
rosterd_node_folder: "{{ rosterd_packages | default(playbook_dir ~ '/packages') }}"
rosterd_node_files: >-
  {{ query('fileglob', *(rosterd_node_packages | map('regex_replace', '.+', rosterd_node_folder ~ '/\g<0>_*.deb'))) }}
rosterd_node_join:
  - [rosterd-node, join, "-", --json]
  - ["--name={{ rosterd_node_name }}", "--role={{ rosterd_node_role }}", "--port={{ rosterd_node_port }}"]
  - "{{ rosterd_node_tags.items() | rejectattr(1, 'none') | map('join', '=') | map('regex_replace', '^', '--tag=') }}"
  - "{{ rosterd_node_tags.items() | selectattr(1, 'none') | map('first') | map('regex_replace', '^', '--delete-tag=') }}"
  - "{{ rosterd_node_options }}"
rosterd_node_plan: "{{ rosterd_node_dry_run.stdout | default('{}', true) | from_json }}"
