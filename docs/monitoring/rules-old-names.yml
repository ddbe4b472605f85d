# Three rules of rules.yml under their deprecated names, for routes and silences that match on those.
groups:
  - name: rosterd-old-names
    rules:
      - alert: RosterdProxyLost
        expr: rosterd_haproxy_up == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'HAProxy does not answer rosterd'
          description: 'The configuration file stays up to date, so that HAProxy can start from it.'
          runbook: docs/guide/troubleshooting.md#haproxy-is-lost
      - alert: RosterdActionsRefused
        expr: 'sum by (instance, action) (increase(rosterd_runtime_actions_total{result="failed"}[10m])) > 0'
        labels:
          severity: warning
        annotations:
          summary: 'HAProxy rejects {{ $labels.action }} at run time'
          description: 'It is reloaded instead.'
          runbook: docs/guide/troubleshooting.md#too-many-reloads
      - alert: RosterdTurnsFailed
        expr: increase(rosterd_reconcile_errors_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: 'a reconciliation raised an unexpected error'
          description: 'The loop continues. The log has a reconcile.failed with a traceback.'
          runbook: docs/guide/troubleshooting.md#reconciliation-fails
