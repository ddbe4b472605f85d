---
rosterd_node_folder: "{{ rosterd_packages | default(rosterd_default_folder | default(playbook_dir) ~ '/packages') }}"
rosterd_node_files: >-
  {{ query('fileglob', *(rosterd_node_packages | map('regex_replace', '.+', rosterd_node_folder ~ '/\g<0>_*.deb'))) }}
rosterd_node_kept: /var/lib/rosterd-ansible

# On the command line, a list is a text with commas.
rosterd_node_skipped: "{{ ([rosterd_skip_balancers] | flatten | join(',')).split(',') | map('trim') | select | list }}"
# The cluster knows a balancer by its host name, which often lacks the domain that the inventory has.
rosterd_node_skip: >-
  {{ (rosterd_node_skipped + rosterd_node_skipped | map('regex_replace', '[.].*', '') | list)
  | unique | map('regex_replace', '^', '--skip-balancer=') | list }}
rosterd_node_issuers: >-
  {{ [rosterd_node_balancer] if rosterd_node_balancer and rosterd_node_balancer not in rosterd_node_skipped
  else rosterd_balancer_hosts | default(groups[rosterd_balancer_group | default('balancers')])
  | reject('in', rosterd_node_skipped) | list }}
rosterd_node_token: >-
  {{ rosterd_node_tokens.results | selectattr('rc', 'defined') | selectattr('rc', 'eq', 0)
  | map(attribute='stdout') | map('from_json') | map(attribute='token') | first | default('') }}

rosterd_node_join:
  - [rosterd-node, join, "-", --json]
  - ["--name={{ rosterd_node_name }}", "--role={{ rosterd_node_role }}", "--port={{ rosterd_node_port }}"]
  - "{{ rosterd_node_tags.items() | rejectattr(1, 'none') | map('join', '=') | map('regex_replace', '^', '--tag=') | list }}"
  - "{{ rosterd_node_tags.items() | selectattr(1, 'none') | map('first') | map('regex_replace', '^', '--delete-tag=') | list }}"
  - "{{ rosterd_node_skip }}"
  - "{{ rosterd_node_options }}"
rosterd_node_plan: "{{ rosterd_node_dry_run.stdout | default('{}', true) | from_json }}"
rosterd_node_status: "{{ rosterd_node_asked.stdout | default('{}', true) | from_json }}"
