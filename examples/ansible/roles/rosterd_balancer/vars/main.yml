---
# On the command line, a list is a text with commas.
rosterd_balancer_skipped: "{{ ([rosterd_skip_balancers] | flatten | join(',')).split(',') | map('trim') | select | list }}"
# A URL may have commas of its own.
rosterd_balancer_may_go_down: >-
  {{ ([rosterd_balancer_allow_down] | flatten | reject('match', 'https?://') | join(',')).split(',') | map('trim') | select | list
  + [rosterd_balancer_allow_down] | flatten | select('match', 'https?://') | list }}
rosterd_balancer_urls: >-
  {{ ([rosterd_balancer_expect] | flatten | join(' ') | regex_replace(', *(?=https?://)', ' ')).split() }}
rosterd_balancer_accepting: >-
  {{ ([rosterd_balancer_accept] | flatten | join(',')).split(',') | map('trim') | select
  | map('regex_replace', '^', '--accept=') | list }}
rosterd_balancer_others: "{{ rosterd_balancer_hosts | reject('in', [inventory_hostname] + rosterd_balancer_skipped) | list }}"
rosterd_balancer_keyring: /var/lib/rosterd-node/keyring
rosterd_balancer_apply:
  - [rosterd, apply, --json, "{{ rosterd_balancer_stage.path }}/public"]
  - "{{ ['--private', rosterd_balancer_stage.path ~ '/private'] if rosterd_balancer_private_files else [] }}"
  - "{{ rosterd_balancer_may_go_down | map('regex_replace', '^', '--allow-down=') | list }}"
  - "{{ rosterd_balancer_urls | map('regex_replace', '^', '--expect=') | list }}"
  - "{{ rosterd_balancer_accepting }}"
  - "{{ ['--dry-run'] if ansible_check_mode or rosterd_balancer_only_validates else [] }}"
  - "{{ ['--diff'] if ansible_diff_mode and not rosterd_balancer_only_validates else [] }}"
rosterd_balancer_outcome: "{{ rosterd_balancer_edit.stdout | default('{}', true) | from_json }}"
rosterd_balancer_token: >-
  {{ rosterd_balancer_tokens.results | selectattr('rc', 'defined') | selectattr('rc', 'eq', 0)
  | map(attribute='stdout') | map('from_json') | map(attribute='token') | first | default('') }}
