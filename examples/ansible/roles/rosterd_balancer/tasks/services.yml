---
# For the machines' role: each service as its name, and its match as a list of KEY=VALUE.
- name: Note which machines the services take before and after the edit
  vars:
    rosterd_balancer_status: "{{ rosterd_balancer_asked.stdout | default('{}', true) | from_json }}"
    rosterd_balancer_routed: >-
      {{ rosterd_balancer_status.services | default([]) | selectattr('routing') | selectattr('routing.match') | list }}
    rosterd_balancer_matches: "{{ rosterd_balancer_outcome.matches | default({}) }}"
  ansible.builtin.set_fact:
    rosterd_balancer_services:
      is_ready: "{{ rosterd_balancer_status.ready | default(false) }}"
      before: >-
        {{ rosterd_balancer_routed | map(attribute='name')
        | zip(rosterd_balancer_routed | map(attribute='routing.match') | map('dictsort') | map('map', 'join', '=') | map('list'))
        | map('list') | list }}
      after: >-
        {{ rosterd_balancer_matches.keys()
        | zip(rosterd_balancer_matches.values() | map('dictsort') | map('map', 'join', '=') | map('list'))
        | map('list') | list }}
