# Alert rules for rosterd. rules_test.yml tests each; docs/guide/troubleshooting.md has a section for each.
groups:
  - name: rosterd-requests
    interval: 5s
    rules:
      - alert: RosterdServiceDegraded
        # No `for`: the daemon has waited for enough requests already.
        expr: rosterd_service_degraded == 1
        labels:
          severity: critical
        annotations:
          summary: 'too many requests of {{ $labels.service }} fail'
          description: 'Its servers pass their checks, but more than services.degraded_ratio of the requests get a 5xx response.'
          runbook: docs/guide/troubleshooting.md#a-service-is-degraded
  - name: rosterd
    rules:
      - alert: RosterdDown
        expr: 'up{job="rosterd"} == 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'rosterd does not answer'
          description: 'HAProxy continues with the servers that it has; changes of the cluster do not reach it.'
          runbook: docs/guide/troubleshooting.md#rosterd-does-not-answer
      - alert: RosterdProblem
        # The first part leaves out the kinds that have alerts below. The others add what those alerts miss: a missing
        # auth server, servers that are up and take no requests, and an unusable ACME account. The severity is the problem's.
        expr: >-
          rosterd_problems{severity!="ok",
          kind!~"HAProxy|Serf agent|not ready|isolation guard|edit rejected|apply failed|rules differ|not serving|removed|degraded|down|certificate|ACME"} > 0
          or (rosterd_problems{kind="not serving"} > 0 unless on (job, instance) ALERTS{alertname="RosterdNoServerUp"})
          or (rosterd_problems{kind="ACME", severity="warning"} > 0 unless on (job, instance) rosterd_acme_names{state="overdue"} > 0)
        for: 2m
        annotations:
          summary: 'rosterd reports a problem: {{ $labels.kind }}'
          description: 'rosterd status has the cause and the remedy.'
          runbook: docs/guide/troubleshooting.md#start-with-three-commands
      - alert: RosterdNotReady
        expr: rosterd_ready == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'rosterd is not ready'
          description: 'No complete state has been applied, HAProxy does not respond, or the member table is stale.'
          runbook: docs/guide/troubleshooting.md#rosterd-is-not-ready
      - alert: RosterdAgentLost
        expr: rosterd_agent_up == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'the Serf agent does not answer'
          description: 'The last known members keep serving.'
          runbook: docs/guide/troubleshooting.md#the-agent-is-lost
      - alert: RosterdHAProxyLost
        expr: rosterd_haproxy_up == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'HAProxy does not answer rosterd'
          description: 'The configuration file stays up to date, so that HAProxy can start from it.'
          runbook: docs/guide/troubleshooting.md#haproxy-is-lost
      - alert: RosterdNoServerUp
        expr: rosterd_servers_up == 0 unless rosterd_service_up == 1 unless rosterd_service_removed == 1 unless rosterd_service_idle == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'no server of {{ $labels.service }} serves'
          description: 'No server of the service passes its check: clients get 503.'
          runbook: docs/guide/troubleshooting.md#a-service-does-not-serve
      - alert: RosterdServiceRemoved
        expr: rosterd_service_removed == 1 unless rosterd_service_idle == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'the containers of {{ $labels.service }} were stopped'
          description: 'Clients get 503. Start the containers again, or run rosterd forget.'
          runbook: docs/guide/troubleshooting.md#a-site-was-removed
      - alert: RosterdServersDown
        expr: rosterd_servers_up / ignoring(state) rosterd_servers{state="ready"} < 0.8 unless rosterd_servers_expected_up > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value | humanizePercentage }} of the servers of {{ $labels.service }} are up'
          description: 'The health checks of the others fail. rosterd status --unhealthy lists them.'
          runbook: docs/guide/troubleshooting.md#a-server-is-down
      - alert: RosterdGuardEngaged
        expr: rosterd_guard_engaged == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'the isolation guard is engaged'
          description: "This balancer may be cut off from the cluster; it keeps the servers of failed members."
          runbook: docs/guide/troubleshooting.md#the-guard-is-engaged
      - alert: RosterdMembersQuarantined
        expr: rosterd_members_quarantined > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} members do not parse'
          description: 'They do not serve, or only for policy.quarantine_hold_s with their last valid line.'
          runbook: docs/guide/troubleshooting.md#a-member-is-quarantined
      - alert: RosterdServersBarred
        expr: rosterd_servers_barred > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} servers of {{ $labels.service }} are barred'
          description: 'Their addresses or ports are not allowed.'
          runbook: docs/guide/troubleshooting.md#a-server-is-barred
      - alert: RosterdServersDisplaced
        expr: rosterd_servers_displaced > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} servers of {{ $labels.service }} are displaced'
          description: 'Another member has their address and port.'
          runbook: docs/guide/troubleshooting.md#a-server-is-displaced
      - alert: RosterdServersDamped
        expr: rosterd_servers_damped > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} servers of {{ $labels.service }} change too often'
          description: 'They do not serve until their members have not changed for a while.'
          runbook: docs/guide/troubleshooting.md#a-server-is-damped
      - alert: RosterdEditRejected
        expr: rosterd_config_candidate_rejected == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'an edit of settings or template is not applied'
          description: 'The last known good ones are. rosterd status has the error.'
          runbook: docs/guide/troubleshooting.md#an-edit-is-rejected
      - alert: RosterdApplyFailing
        expr: rosterd_apply_failing == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'a change cannot be applied'
          description: 'HAProxy continues with what it runs; the daemon retries the change.'
          runbook: docs/guide/troubleshooting.md#a-change-cannot-be-applied
      - alert: RosterdReloadsFail
        expr: 'increase(rosterd_reloads_total{result="failed"}[10m]) > 0'
        labels:
          severity: warning
        annotations:
          summary: 'reloads of HAProxy fail'
          description: '{{ $value }} in ten minutes.'
          runbook: docs/guide/troubleshooting.md#a-change-cannot-be-applied
      - alert: RosterdCommandsRejected
        expr: 'sum by (instance, action) (increase(rosterd_runtime_actions_total{result="failed"}[10m])) > 0'
        labels:
          severity: warning
        annotations:
          summary: 'HAProxy rejects {{ $labels.action }} at run time'
          description: 'It is reloaded instead.'
          runbook: docs/guide/troubleshooting.md#too-many-reloads
      - alert: RosterdManyReloads
        expr: 'increase(rosterd_reloads_total{result="done"}[10m]) > 20'
        labels:
          severity: warning
        annotations:
          summary: 'HAProxy is reloaded often'
          description: '{{ $value }} times in ten minutes; changes of servers need none.'
          runbook: docs/guide/troubleshooting.md#too-many-reloads
      - alert: RosterdOldWorkers
        expr: rosterd_haproxy_old_workers > 5 unless rosterd_reload_postponed == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} old workers still run'
          description: 'They keep connections that do not end, and hold up a reload.'
          runbook: docs/guide/troubleshooting.md#old-workers-stay
      - alert: RosterdCertificateExpires
        expr: rosterd_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'the certificate {{ $labels.file }} expires in {{ $value | humanizeDuration }}'
          description: 'It should have been renewed by now. Look at the log of the ACME client.'
          runbook: docs/guide/troubleshooting.md#a-certificate-is-rejected-or-expires
      - alert: RosterdCertificateExpiresSoon
        expr: rosterd_certificate_expiry_timestamp_seconds - time() < 3 * 86400
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: 'the certificate {{ $labels.file }} expires in {{ $value | humanizeDuration }}'
          description: 'From then on, browsers refuse the site.'
          runbook: docs/guide/troubleshooting.md#a-certificate-is-rejected-or-expires
      - alert: RosterdCertificateRejected
        expr: rosterd_certificates_rejected > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} files of certificates cannot be used'
          description: 'HAProxy keeps the certificates that it has. rosterd status names the files and the reasons.'
          runbook: docs/guide/troubleshooting.md#a-certificate-is-rejected-or-expires
      - alert: RosterdAcmeFailing
        expr: rosterd_acme_names{state="failed"} > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'orders for {{ $value }} names fail'
          description: 'rosterd status gives the names, the reasons and the next attempts.'
          runbook: docs/guide/troubleshooting.md#an-automatic-certificate-is-missing
      - alert: RosterdAcmeRenewalOverdue
        expr: rosterd_acme_names{state="overdue"} > 0
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: 'the certificates of {{ $value }} names have not been renewed'
          description: 'Under a sixth of their lifetime is left: 15 of 90 days. Then browsers refuse the sites.'
          runbook: docs/guide/troubleshooting.md#an-automatic-certificate-is-missing
      - alert: RosterdSessionsCut
        expr: increase(rosterd_sessions_cut_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: 'sessions were cut'
          description: '{{ $value }} had not finished in time.'
          runbook: docs/guide/troubleshooting.md#sessions-are-cut
      - alert: RosterdReconcileFails
        expr: increase(rosterd_reconcile_errors_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: 'a reconciliation raised an unexpected error'
          description: 'The loop continues. The log has a reconcile.failed with a traceback.'
          runbook: docs/guide/troubleshooting.md#reconciliation-fails
      - alert: RosterdLoopLags
        expr: >-
          increase(rosterd_loop_lag_seconds_count[10m])
          - ignoring(le) increase(rosterd_loop_lag_seconds_bucket{le="0.5"}[10m]) > 5
        labels:
          severity: warning
        annotations:
          summary: 'the event loop of rosterd is late'
          description: '{{ $value | printf "%.0f" }} times by more than 0.5 s in 10 minutes. The event loop.lagged says whether the machine is too busy.'
          runbook: docs/guide/troubleshooting.md#the-loop-is-late
      - alert: RosterdRulesDiffer
        # Every balancer reports it, and an edit takes some minutes to reach them all.
        expr: max by (job, service) (rosterd_service_rules_differ) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'the rules of {{ or $labels.service "a service" }} differ between balancers'
          description: 'The site may be open on one of them. rosterd balancers says which.'
          runbook: docs/guide/troubleshooting.md#balancers-differ
      - alert: RosterdBalancersDiffer
        # A digest that has just changed is left out: while nodes come and go, Prometheus reads each balancer at another moment.
        expr: >-
          max by (job) (rosterd_servers_digest unless changes(rosterd_servers_digest[2m]) > 0)
          != min by (job) (rosterd_servers_digest unless changes(rosterd_servers_digest[2m]) > 0)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'balancers of the job {{ $labels.job }} serve different servers'
          description: 'rosterd balancers says which, in which services, and for how long.'
          runbook: docs/guide/troubleshooting.md#balancers-differ
