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
rosterd_node_balancers: >-
  {{ rosterd_balancer_hosts | default(groups[rosterd_balancer_group | default('balancers')] | default([]))
  | reject('in', rosterd_node_skipped) | list }}
rosterd_node_issuers: >-
  {{ [rosterd_node_balancer] if rosterd_node_balancer and rosterd_node_balancer not in rosterd_node_skipped
  else rosterd_node_balancers }}
rosterd_node_token: >-
  {{ rosterd_node_tokens.results | selectattr('rc', 'defined') | selectattr('rc', 'eq', 0)
  | map(attribute='stdout') | map('from_json') | map(attribute='token') | first | default('') }}

# Tags as KEY=VALUE: those of the inventory, those that the member has, and those that this role has set.
rosterd_node_pairs: "{{ rosterd_node_tags.items() | rejectattr(1, 'none') | map('join', '=') | list }}"
rosterd_node_present: "{{ rosterd_node_listed.stdout_lines | default([]) }}"
rosterd_node_recorded: "{{ rosterd_node_slurped.content | default('') | b64decode | default('[]', true) | from_json }}"
rosterd_node_lacking: >-
  {{ rosterd_node_tags.items() | rejectattr(1, 'none')
  | rejectattr(0, 'in', rosterd_node_present | map('regex_replace', '=.*', '') | list) | map('join', '=') | list
  if rosterd_node_listed.rc | default(1) == 0 else [] }}
# A tag that someone has changed since is no longer the role's. Without `state`, a machine would get requests again.
rosterd_node_dropped: >-
  {{ rosterd_node_recorded | select('in', rosterd_node_present or rosterd_node_recorded)
  | map('regex_replace', '=.*', '') | reject('in', rosterd_node_tags) | reject('match', 'state([.]|$)') | unique | list }}
rosterd_node_deleted: "{{ rosterd_node_tags.items() | selectattr(1, 'none') | map('first') | list + rosterd_node_dropped }}"

rosterd_node_verify: >-
  {{ ['--verify'] + ([rosterd_balancer_allow_down | default([])] | flatten | join(',')).split(',') | map('trim') | select
  | map('regex_replace', '^', '--allow-down=') | list }}
rosterd_node_in_turn: >-
  {{ ansible_play_batch | zip(ansible_play_batch | map('extract', hostvars) | map(attribute='rosterd_node_turn', default=[]))
  | selectattr(1) | map('first') | list }}
rosterd_node_failed_turn: >-
  {{ rosterd_node_turns.results | reject('skipped') | map(attribute='item')
  | reject('in', rosterd_node_turns.results | selectattr('rc', 'defined') | selectattr('rc', 'eq', 0) | map(attribute='item') | list)
  | join(', ') }}

# The services that take this machine before and after the edit, by what the validation has noted on the balancers.
rosterd_node_noted: >-
  {{ rosterd_node_balancers | select('in', hostvars) | map('extract', hostvars)
  | selectattr('rosterd_balancer_services', 'defined') | map(attribute='rosterd_balancer_services') | list }}
rosterd_node_all_pairs: >-
  {{ rosterd_node_pairs + ['role=' ~ rosterd_node_role, 'node=' ~ rosterd_node_name, 'port=' ~ (rosterd_node_port | string).split('-')[0]] }}
rosterd_node_taken_before: >-
  {{ rosterd_node_noted | map(attribute='before') | flatten(1) | selectattr(1, 'subset', rosterd_node_all_pairs) | map('first') | list }}
rosterd_node_taken_after: >-
  {{ rosterd_node_noted | map(attribute='after') | flatten(1) | selectattr(1, 'subset', rosterd_node_all_pairs) | map('first') | list }}
rosterd_node_joins_early: >-
  {{ rosterd_node_noted | selectattr('is_ready') | list | length > 0
  and rosterd_node_taken_after | length > 0 and rosterd_node_taken_before is subset(rosterd_node_taken_after) }}
rosterd_node_is_awaited: "{{ rosterd_node_joins_early and rosterd_node_taken_before | length == 0 }}"
rosterd_node_awaited_error: >-
  The edit is not applied, since it counts on {{ inventory_hostname }} for {{ rosterd_node_taken_after | join(', ') }}.
  Correct the error above, or leave the machine out with --limit

# The problems of `rosterd status` that say that a service is down, as kind and severity.
rosterd_node_outages: [[not serving, critical], [backend down, critical], [fallback, warning]]

rosterd_node_join:
  - [rosterd-node, join, "-", --json]
  - ["--name={{ rosterd_node_name }}", "--role={{ rosterd_node_role }}", "--port={{ rosterd_node_port }}"]
  - "{{ rosterd_node_pairs | map('regex_replace', '^', '--tag=') | list }}"
  - "{{ rosterd_node_deleted | map('regex_replace', '^', '--delete-tag=') | list }}"
  - "{{ rosterd_node_skip }}"
  - "{{ rosterd_node_options }}"
rosterd_node_plan: "{{ rosterd_node_dry_run.stdout | default('{}', true) | from_json }}"
rosterd_node_status: "{{ rosterd_node_asked.stdout | default('{}', true) | from_json }}"
