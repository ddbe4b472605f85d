# Tests of rules.yml, for `promtool test rules`: each alert is silent while all is well and until its time has come, and then
# says what it should.
rule_files:
  - rules.yml
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: 'rosterd_service_degraded{service="shop", instance="b1", job="rosterd"}'
        values: '0x5 1 0'
    alert_rule_test:
      - eval_time: 5m
        alertname: RosterdServiceDegraded
        exp_alerts: []
      - eval_time: 6m
        alertname: RosterdServiceDegraded
        exp_alerts:
          - exp_labels:
              severity: critical
              service: shop
              instance: b1
              job: rosterd
            exp_annotations:
              summary: 'too many requests of shop fail'
              description: 'Its servers pass their checks, but more than services.degraded_ratio of the requests get a 5xx response.'
              runbook: 'docs/guide/troubleshooting.md#a-service-is-degraded'
      - eval_time: 7m
        alertname: RosterdServiceDegraded
        exp_alerts: []
  - interval: 1m
    input_series:
      - series: 'rosterd_acme_names{state="failed", instance="b1", job="rosterd"}'
        values: '2x100'
    alert_rule_test:
      - eval_time: 30m
        alertname: RosterdAcmeFailing
        exp_alerts: []
      - eval_time: 1h10m
        alertname: RosterdAcmeFailing
        exp_alerts:
          - exp_labels:
              severity: warning
              state: failed
              instance: b1
              job: rosterd
            exp_annotations:
              summary: 'orders for 2 names fail'
              description: 'rosterd status gives the names, the reasons and the next attempts.'
              runbook: 'docs/guide/troubleshooting.md#an-automatic-certificate-is-missing'
  - interval: 1m
    input_series:
      - series: 'rosterd_acme_names{state="overdue", instance="b1", job="rosterd"}'
        values: '2x100'
    alert_rule_test:
      - eval_time: 5m
        alertname: RosterdAcmeRenewalOverdue
        exp_alerts: []
      - eval_time: 15m
        alertname: RosterdAcmeRenewalOverdue
        exp_alerts:
          - exp_labels:
              severity: critical
              state: overdue
              instance: b1
              job: rosterd
            exp_annotations:
              summary: 'the certificates of 2 names have not been renewed'
              description: 'Under a sixth of their lifetime is left: 15 of 90 days. Then browsers refuse the sites.'
              runbook: 'docs/guide/troubleshooting.md#an-automatic-certificate-is-missing'
  - interval: 1m
    input_series:
      - series: 'rosterd_certificate_expiry_timestamp_seconds{file="site.pem", instance="b1", job="rosterd"}'
        values: '1210200x100'
    alert_rule_test:
      - eval_time: 5m
        alertname: RosterdCertificateExpires
        exp_alerts: []
      - eval_time: 1h20m
        alertname: RosterdCertificateExpires
        exp_alerts:
          - exp_labels:
              severity: warning
              file: site.pem
              instance: b1
              job: rosterd
            exp_annotations:
              summary: 'the certificate site.pem expires in 13d 22h 50m 0s'
              description: 'It should have been renewed by now. Look at the log of the ACME client.'
              runbook: 'docs/guide/troubleshooting.md#a-certificate-is-rejected-or-expires'
  - interval: 1m
    input_series:
      - series: 'rosterd_certificate_expiry_timestamp_seconds{file="site.pem", instance="b1", job="rosterd"}'
        values: '259800x100'
    alert_rule_test:
      - eval_time: 5m
        alertname: RosterdCertificateExpiresSoon
        exp_alerts: []
      - eval_time: 30m
        alertname: RosterdCertificateExpiresSoon
        exp_alerts:
          - exp_labels:
              severity: critical
              file: site.pem
              instance: b1
              job: rosterd
            exp_annotations:
              summary: 'the certificate site.pem expires in 2d 23h 40m 0s'
              description: 'From then on, browsers refuse the site.'
              runbook: 'docs/guide/troubleshooting.md#a-certificate-is-rejected-or-expires'
  - interval: 1m
    input_series:
      - series: 'rosterd_certificates_rejected{instance="b1", job="rosterd"}'
        values: '0x5 2x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: RosterdCertificateRejected
        exp_alerts: []
      - eval_time: 12m
        alertname: RosterdCertificateRejected
        exp_alerts:
          - exp_labels:
              severity: warning
              instance: b1
              job: rosterd
            exp_annotations:
              summary: '2 files of certificates cannot be used'
              description: 'HAProxy keeps the certificates that it has. rosterd status names the files and the reasons.'
              runbook: 'docs/guide/troubleshooting.md#a-certificate-is-rejected-or-expires'
  - interval: 1m
    input_series:
      - series: 'up{instance="b1", job="rosterd"}'
        values: '1x5 0x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: RosterdDown
        exp_alerts: []
      - eval_time: 8m
        alertname: RosterdDown
        exp_alerts:
          - exp_labels:
              severity: critical
              instance: b1
              job: rosterd
            exp_annotations:
              summary: 'rosterd does not answer'
              description: 'HAProxy continues with the servers that it has; changes of the cluster do not reach it.'
              runbook: 'docs/guide/troubleshooting.md#rosterd-does-not-answer'
  - interval: 1m
    input_series:
      - series: 'rosterd_ready{instance="b1", job="rosterd"}'
        values: '1x5 0x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: RosterdNotReady
        exp_alerts: []
      - eval_time: 8m
        alertname: RosterdNotReady
        exp_alerts:
          - exp_labels:
              severity: critical
              instance: b1
              job: rosterd
            exp_annotations:
              summary: 'rosterd is not ready'
              description: 'No complete state has been applied, HAProxy does not respond, or the member table is stale.'
              runbook: 'docs/guide/troubleshooting.md#rosterd-is-not-ready'
  - interval: 1m
    input_series:
      - series: 'rosterd_agent_up{instance="b1", job="rosterd"}'
        values: '1x5 0x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: RosterdAgentLost
        exp_alerts: []
      - eval_time: 8m
        alertname: RosterdAgentLost
        exp_alerts:
          - exp_labels:
              severity: warning
              instance: b1
              job: rosterd
            exp_annotations:
              summary: 'the Serf agent does not answer'
              description: 'The last known members keep serving.'
              runbook: 'docs/guide/troubleshooting.md#the-agent-is-lost'
  - interval: 1m
    input_series:
      - series: 'rosterd_haproxy_up{instance="b1", job="rosterd"}'
        values: '1x5 0x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: RosterdHAProxyLost
        exp_alerts: []
      - eval_time: 8m
        alertname: RosterdHAProxyLost
        exp_alerts:
          - exp_labels:
              severity: critical
              instance: b1
              job: rosterd
            exp_annotations:
              summary: 'HAProxy does not answer rosterd'
              description: 'The configuration file stays up to date, so that HAProxy can start from it.'
              runbook: 'docs/guide/troubleshooting.md#haproxy-is-lost'
  - interval: 1m
    input_series:
      - series: 'rosterd_servers_up{instance="b1", job="rosterd", service="nodes"}'
        values: '2x5 0x10'
      - series: 'rosterd_servers_up{instance="b1", job="rosterd", service="blue"}'
        values: '0x15'
      - series: 'rosterd_service_up{instance="b1", job="rosterd", service="blue"}'
        values: '1x15'
    alert_rule_test:
      - eval_time: 5m
        alertname: RosterdNoServerUp
        exp_alerts: []
      - eval_time: 8m
        alertname: RosterdNoServerUp
        exp_alerts:
          - exp_labels:
              severity: critical
              instance: b1
              job: rosterd
              service: nodes
            exp_annotations:
              summary: 'no server of nodes serves'
              description: 'No server of the service passes its check: clients get 503.'
              runbook: 'docs/guide/troubleshooting.md#a-service-does-not-serve'
  - interval: 1m
    input_series:
      - series: 'rosterd_servers_up{instance="b1", job="rosterd", service="blog"}'
        values: '1x5 0x10'
      - series: 'rosterd_service_removed{instance="b1", job="rosterd", service="blog"}'
        values: '0x5 1x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: RosterdServiceRemoved
        exp_alerts: []
      - eval_time: 12m
        alertname: RosterdNoServerUp
        exp_alerts: []
      - eval_time: 12m
        alertname: RosterdServiceRemoved
        exp_alerts:
          - exp_labels:
              severity: warning
              instance: b1
              job: rosterd
              service: blog
            exp_annotations:
              summary: 'the containers of blog were stopped'
              description: 'Clients get 503. Start the containers again, or run rosterd forget.'
              runbook: 'docs/guide/troubleshooting.md#a-site-was-removed'
  - interval: 1m
    input_series:
      - series: 'rosterd_servers_up{instance="b1", job="rosterd", service="nodes"}'
        values: '10x5 7x10'
      - series: 'rosterd_servers{instance="b1", job="rosterd", service="nodes", state="ready"}'
        values: '10x15'
      - series: 'rosterd_servers{instance="b1", job="rosterd", service="nodes", state="drain"}'
        values: '1x15'
    alert_rule_test:
      - eval_time: 9m
        alertname: RosterdServersDown
        exp_alerts: []
      - eval_time: 12m
        alertname: RosterdServersDown
        exp_alerts:
          - exp_labels:
              severity: warning
              instance: b1
              job: rosterd
              service: nodes
            exp_annotations:
              summary: '70% of the servers of nodes are up'
              description: 'The health checks of the others fail. rosterd status --unhealthy lists them.'
              runbook: 'docs/guide/troubleshooting.md#a-server-is-down'
  - interval: 1m
    input_series:
      - series: 'rosterd_guard_engaged{instance="b1", job="rosterd"}'
        values: '0x5 1x10'
    alert_rule_test:
      - eval_time: 7m
        alertname: RosterdGuardEngaged
        exp_alerts: []
      - eval_time: 9m
        alertname: RosterdGuardEngaged
        exp_alerts:
          - exp_labels:
              severity: warning
              instance: b1
              job: rosterd
            exp_annotations:
              summary: 'the isolation guard is engaged'
              description: "This balancer may be cut off from the cluster; it keeps the servers of failed members."
              runbook: 'docs/guide/troubleshooting.md#the-guard-is-engaged'
  - interval: 1m
    input_series:
      - series: 'rosterd_members_quarantined{instance="b1", job="rosterd"}'
        values: '0x5 3x10'
    alert_rule_test:
      - eval_time: 9m
        alertname: RosterdMembersQuarantined
        exp_alerts: []
      - eval_time: 12m
        alertname: RosterdMembersQuarantined
        exp_alerts:
          - exp_labels:
              severity: warning
              instance: b1
              job: rosterd
            exp_annotations:
              summary: '3 members do not parse'
              description: 'They do not serve, or only for policy.quarantine_hold_s with their last valid line.'
              runbook: 'docs/guide/troubleshooting.md#a-member-is-quarantined'
  - interval: 1m
    input_series:
      - series: 'rosterd_servers_barred{instance="b1", job="rosterd", service="nodes"}'
        values: '0x5 3x10'
    alert_rule_test:
      - eval_time: 9m
        alertname: RosterdServersBarred
        exp_alerts: []
      - eval_time: 12m
        alertname: RosterdServersBarred
        exp_alerts:
          - exp_labels:
              severity: warning
              instance: b1
              job: rosterd
              service: nodes
            exp_annotations:
              summary: '3 servers of nodes are barred'
              description: 'Their addresses or ports are not allowed.'
              runbook: 'docs/guide/troubleshooting.md#a-server-is-barred'
  - interval: 1m
    input_series:
      - series: 'rosterd_servers_displaced{instance="b1", job="rosterd", service="nodes"}'
        values: '0x5 3x10'
    alert_rule_test:
      - eval_time: 9m
        alertname: RosterdServersDisplaced
        exp_alerts: []
      - eval_time: 12m
        alertname: RosterdServersDisplaced
        exp_alerts:
          - exp_labels:
              severity: warning
              instance: b1
              job: rosterd
              service: nodes
            exp_annotations:
              summary: '3 servers of nodes are displaced'
              description: 'Another member has their address and port.'
              runbook: 'docs/guide/troubleshooting.md#a-server-is-displaced'
  - interval: 1m
    input_series:
      - series: 'rosterd_servers_damped{instance="b1", job="rosterd", service="nodes"}'
        values: '0x5 3x20'
    alert_rule_test:
      - eval_time: 14m
        alertname: RosterdServersDamped
        exp_alerts: []
      - eval_time: 18m
        alertname: RosterdServersDamped
        exp_alerts:
          - exp_labels:
              severity: warning
              instance: b1
              job: rosterd
              service: nodes
            exp_annotations:
              summary: '3 servers of nodes change too often'
              description: 'They do not serve until their members have not changed for a while.'
              runbook: 'docs/guide/troubleshooting.md#a-server-is-damped'
  - interval: 1m
    input_series:
      - series: 'rosterd_config_candidate_rejected{instance="b1", job="rosterd"}'
        values: '0x5 1x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: RosterdEditRejected
        exp_alerts: []
      - eval_time: 8m
        alertname: RosterdEditRejected
        exp_alerts:
          - exp_labels:
              severity: warning
              instance: b1
              job: rosterd
            exp_annotations:
              summary: 'an edit of settings or template is not applied'
              description: 'The last known good ones are. rosterd status has the error.'
              runbook: 'docs/guide/troubleshooting.md#an-edit-is-rejected'
  - interval: 1m
    input_series:
      - series: 'rosterd_apply_failing{instance="b1", job="rosterd"}'
        values: '0x5 1x10'
    alert_rule_test:
      - eval_time: 7m
        alertname: RosterdApplyFailing
        exp_alerts: []
      - eval_time: 9m
        alertname: RosterdApplyFailing
        exp_alerts:
          - exp_labels:
              severity: critical
              instance: b1
              job: rosterd
            exp_annotations:
              summary: 'a change cannot be applied'
              description: 'HAProxy continues with what it runs; the daemon retries the change.'
              runbook: 'docs/guide/troubleshooting.md#a-change-cannot-be-applied'
  - interval: 1m
    input_series:
      - series: 'rosterd_reloads_total{instance="b1", job="rosterd", result="failed"}'
        values: '0x9 2x30'
    alert_rule_test:
      - eval_time: 9m
        alertname: RosterdReloadsFail
        exp_alerts: []
      - eval_time: 19m
        alertname: RosterdReloadsFail
        exp_alerts:
          - exp_labels:
              severity: warning
              instance: b1
              job: rosterd
              result: failed
            exp_annotations:
              summary: 'reloads of HAProxy fail'
              description: '2 in ten minutes.'
              runbook: 'docs/guide/troubleshooting.md#a-change-cannot-be-applied'
  - interval: 1m
    input_series:
      - series: 'rosterd_runtime_actions_total{instance="b1", job="rosterd", result="failed", action="add_server"}'
        values: '0x9 2x30'
      - series: 'rosterd_runtime_actions_total{instance="b1", job="rosterd", result="done", action="add_server"}'
        values: '0+5x40'
    alert_rule_test:
      - eval_time: 9m
        alertname: RosterdCommandsRejected
        exp_alerts: []
      - eval_time: 19m
        alertname: RosterdCommandsRejected
        exp_alerts:
          - exp_labels:
              severity: warning
              action: add_server
              instance: b1
            exp_annotations:
              summary: 'HAProxy rejects add_server at run time'
              description: 'It is reloaded instead.'
              runbook: 'docs/guide/troubleshooting.md#too-many-reloads'
  - interval: 1m
    input_series:
      - series: 'rosterd_reloads_total{instance="b1", job="rosterd", result="done"}'
        values: '0x9 30x30'
    alert_rule_test:
      - eval_time: 9m
        alertname: RosterdManyReloads
        exp_alerts: []
      - eval_time: 19m
        alertname: RosterdManyReloads
        exp_alerts:
          - exp_labels:
              severity: warning
              instance: b1
              job: rosterd
              result: done
            exp_annotations:
              summary: 'HAProxy is reloaded often'
              description: '30 times in ten minutes; changes of servers need none.'
              runbook: 'docs/guide/troubleshooting.md#too-many-reloads'
  - interval: 1m
    input_series:
      - series: 'rosterd_haproxy_old_workers{instance="b1", job="rosterd"}'
        values: '1x5 7x30'
      - series: 'rosterd_reload_postponed{instance="b1", job="rosterd"}'
        values: '1x35'
      - series: 'rosterd_haproxy_old_workers{instance="b2", job="rosterd"}'
        values: '10x35'
      - series: 'rosterd_reload_postponed{instance="b2", job="rosterd"}'
        values: '0x35'
    alert_rule_test:
      - eval_time: 20m
        alertname: RosterdOldWorkers
        exp_alerts: []
      - eval_time: 22m
        alertname: RosterdOldWorkers
        exp_alerts:
          - exp_labels:
              severity: warning
              instance: b1
              job: rosterd
            exp_annotations:
              summary: '7 old workers still run'
              description: 'They keep connections that do not end, and hold up a reload.'
              runbook: 'docs/guide/troubleshooting.md#old-workers-stay'
  - interval: 1m
    input_series:
      - series: 'rosterd_sessions_cut_total{instance="b1", job="rosterd"}'
        values: '0x9 4x30'
    alert_rule_test:
      - eval_time: 9m
        alertname: RosterdSessionsCut
        exp_alerts: []
      - eval_time: 19m
        alertname: RosterdSessionsCut
        exp_alerts:
          - exp_labels:
              severity: warning
              instance: b1
              job: rosterd
            exp_annotations:
              summary: 'sessions were cut'
              description: '4 had not finished in time.'
              runbook: 'docs/guide/troubleshooting.md#sessions-are-cut'
  - interval: 1m
    input_series:
      - series: 'rosterd_reconcile_errors_total{instance="b1", job="rosterd"}'
        values: '0x9 1x30'
    alert_rule_test:
      - eval_time: 9m
        alertname: RosterdReconcileFails
        exp_alerts: []
      - eval_time: 24m
        alertname: RosterdReconcileFails
        exp_alerts:
          - exp_labels:
              severity: warning
              instance: b1
              job: rosterd
            exp_annotations:
              summary: 'a reconciliation raised an unexpected error'
              description: 'The loop continues. The log has a reconcile.failed with a traceback.'
              runbook: 'docs/guide/troubleshooting.md#reconciliation-fails'
  - interval: 1m
    input_series:
      - series: 'rosterd_loop_lag_seconds_count{instance="b1", job="rosterd"}'
        values: '0+2x10 23+3x30'
      - series: 'rosterd_loop_lag_seconds_bucket{instance="b1", job="rosterd", le="0.5"}'
        values: '0+2x40'
    alert_rule_test:
      - eval_time: 10m
        alertname: RosterdLoopLags
        exp_alerts: []
      - eval_time: 25m
        alertname: RosterdLoopLags
        exp_alerts:
          - exp_labels:
              severity: warning
              instance: b1
              job: rosterd
            exp_annotations:
              summary: 'the event loop of rosterd is late'
              description: '10 times by more than 0.5 s in 10 minutes. The event loop.lagged says whether the machine is too busy.'
              runbook: 'docs/guide/troubleshooting.md#the-loop-is-late'
  - interval: 1m
    input_series:
      - series: 'rosterd_servers_digest{instance="b1", job="rosterd"}'
        values: '281474976710655x30'
      - series: 'rosterd_servers_digest{instance="b2", job="rosterd"}'
        values: '281474976710655x5 281474976710654x20'
    alert_rule_test:
      - eval_time: 9m
        alertname: RosterdBalancersDiffer
        exp_alerts: []
      - eval_time: 13m
        alertname: RosterdBalancersDiffer
        exp_alerts:
          - exp_labels:
              severity: warning
              job: rosterd
            exp_annotations:
              summary: 'balancers of the job rosterd serve different servers'
              description: 'rosterd balancers says which, in which services, and for how long.'
              runbook: 'docs/guide/troubleshooting.md#balancers-differ'
  # An edit of the blog reaches all balancers within three minutes; one of the shop does not.
  - interval: 1m
    input_series:
      - series: 'rosterd_service_rules_differ{instance="b1", job="rosterd", service="shop"}'
        values: '0 1x10'
      - series: 'rosterd_service_rules_differ{instance="b2", job="rosterd", service="shop"}'
        values: '0 1x10'
      - series: 'rosterd_service_rules_differ{instance="b1", job="rosterd", service="blog"}'
        values: '0 1x2 0x7'
    alert_rule_test:
      - eval_time: 3m
        alertname: RosterdRulesDiffer
        exp_alerts: []
      - eval_time: 7m
        alertname: RosterdRulesDiffer
        exp_alerts:
          - exp_labels:
              severity: warning
              job: rosterd
              service: shop
            exp_annotations:
              summary: 'the rules of shop differ between balancers'
              description: 'The site may be open on one of them. rosterd balancers says which.'
              runbook: 'docs/guide/troubleshooting.md#balancers-differ'
  # Nodes come and go for 20 minutes, and each balancer is read at another moment. Then one balancer misses the last change.
  - interval: 1m
    input_series:
      - series: 'rosterd_servers_digest{instance="b1", job="rosterd"}'
        values: '100+1x20 120x20'
      - series: 'rosterd_servers_digest{instance="b2", job="rosterd"}'
        values: '99+1x20 119x20'
    alert_rule_test:
      - eval_time: 20m
        alertname: RosterdBalancersDiffer
        exp_alerts: []
      - eval_time: 30m
        alertname: RosterdBalancersDiffer
        exp_alerts:
          - exp_labels:
              severity: warning
              job: rosterd
            exp_annotations:
              summary: 'balancers of the job rosterd serve different servers'
              description: 'rosterd balancers says which, in which services, and for how long.'
              runbook: 'docs/guide/troubleshooting.md#balancers-differ'
  - interval: 1m
    input_series:
      - series: 'rosterd_problems{kind="disk full", severity="warning", instance="b1", job="rosterd"}'
        values: '0 1x5 0x3'
      - series: 'rosterd_problems{kind="too many up", severity="critical", instance="b1", job="rosterd"}'
        values: '0 1x5 0x3'
      - series: 'rosterd_problems{kind="not serving", severity="critical", instance="b1", job="rosterd"}'
        values: '0 1x5 0x3'
      - series: 'rosterd_problems{kind="ACME", severity="warning", instance="b1", job="rosterd"}'
        values: '0 1x5 0x3'
      # b2 has only a note, and problems for which other alerts fire.
      - series: 'rosterd_problems{kind="missing", severity="ok", instance="b2", job="rosterd"}'
        values: '0 1x5 0x3'
      - series: 'rosterd_problems{kind="HAProxy", severity="critical", instance="b2", job="rosterd"}'
        values: '0 1x5 0x3'
      - series: 'rosterd_problems{kind="not serving", severity="critical", instance="b2", job="rosterd"}'
        values: '0 1x5 0x3'
      - series: 'rosterd_servers_up{service="shop", instance="b2", job="rosterd"}'
        values: '1 0x5 1x3'
      - series: 'rosterd_problems{kind="ACME", severity="warning", instance="b2", job="rosterd"}'
        values: '0 1x5 0x3'
      - series: 'rosterd_acme_names{state="overdue", instance="b2", job="rosterd"}'
        values: '0 1x5 0x3'
    alert_rule_test:
      - eval_time: 2m
        alertname: RosterdProblem
        exp_alerts: []
      - eval_time: 3m
        alertname: RosterdProblem
        exp_alerts:
          - exp_labels: {kind: disk full, severity: warning, instance: b1, job: rosterd}
            exp_annotations:
              summary: 'rosterd reports a problem: disk full'
              description: 'rosterd status has the cause and the remedy.'
              runbook: 'docs/guide/troubleshooting.md#start-with-three-commands'
          - exp_labels: {kind: too many up, severity: critical, instance: b1, job: rosterd}
            exp_annotations:
              summary: 'rosterd reports a problem: too many up'
              description: 'rosterd status has the cause and the remedy.'
              runbook: 'docs/guide/troubleshooting.md#start-with-three-commands'
          - exp_labels: {kind: not serving, severity: critical, instance: b1, job: rosterd}
            exp_annotations:
              summary: 'rosterd reports a problem: not serving'
              description: 'rosterd status has the cause and the remedy.'
              runbook: 'docs/guide/troubleshooting.md#start-with-three-commands'
          - exp_labels: {kind: ACME, severity: warning, instance: b1, job: rosterd}
            exp_annotations:
              summary: 'rosterd reports a problem: ACME'
              description: 'rosterd status has the cause and the remedy.'
              runbook: 'docs/guide/troubleshooting.md#start-with-three-commands'
      - eval_time: 8m
        alertname: RosterdProblem
        exp_alerts: []
  - interval: 1m
    input_series:
      - series: 'rosterd_servers_up{service="redis", instance="b1", job="rosterd"}'
        values: '1x10'
      - series: 'rosterd_servers{service="redis", state="ready", instance="b1", job="rosterd"}'
        values: '3x10'
      - series: 'rosterd_servers_expected_up{service="redis", instance="b1", job="rosterd"}'
        values: '1x10'
    alert_rule_test:
      - eval_time: 9m
        alertname: RosterdServersDown
        exp_alerts: []
  - interval: 1m
    input_series:
      - series: 'rosterd_servers_up{service="nightly", instance="b1", job="rosterd"}'
        values: '0x20'
      - series: 'rosterd_service_removed{service="nightly", instance="b1", job="rosterd"}'
        values: '0x9 1x10'
      - series: 'rosterd_service_idle{service="nightly", instance="b1", job="rosterd"}'
        values: '1x20'
    alert_rule_test:
      - eval_time: 9m
        alertname: RosterdNoServerUp
        exp_alerts: []
      - eval_time: 19m
        alertname: RosterdServiceRemoved
        exp_alerts: []
