# Unit tests for alerts.yml. Run them with: promtool test rules alerts_test.yml
rule_files:
  - alerts.yml
evaluation_interval: 1m

tests:
  - name: a console that is down
    interval: 1m
    input_series:
      - series: 'up{job="lockctl", instance="a"}'
        values: "1 0x10"
    alert_rule_test:
      - eval_time: 2m
        alertname: LockctlConsoleDown
        exp_alerts: []
      - eval_time: 3m
        alertname: LockctlConsoleDown
        exp_alerts:
          - exp_labels: {severity: warning, job: lockctl, instance: a}
            exp_annotations:
              summary: "Prometheus cannot scrape the lockctl console a."
              description: "This console reports no problems while it is down. Clients of its lock API lose their locks unless another replica serves them."
              runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctlconsoledown

  - name: a deadlock alerts at once
    interval: 1m
    input_series:
      - series: 'lockctl_problems{backend="etcd", rule="deadlock", instance="a"}'
        values: "0 2 0"
    alert_rule_test:
      - eval_time: 0m
        alertname: LockctlDeadlock
        exp_alerts: []
      - eval_time: 1m
        alertname: LockctlDeadlock
        exp_alerts:
          - exp_labels: {severity: critical, backend: etcd, rule: deadlock}
            exp_annotations:
              summary: "Locks in a deadlock on backend etcd: 2."
              description: To list the affected objects, run "lockctl problems --console URL" or request /api/problems from the console.
              runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctldeadlock

  - name: a malformed freeze alerts at once
    interval: 1m
    input_series:
      - series: 'lockctl_problems{backend="etcd", rule="malformed-freeze", instance="a"}'
        values: "0 1 0"
    alert_rule_test:
      - eval_time: 0m
        alertname: LockctlMalformedFreeze
        exp_alerts: []
      - eval_time: 1m
        alertname: LockctlMalformedFreeze
        exp_alerts:
          - exp_labels: {severity: critical, backend: etcd, rule: malformed-freeze}
            exp_annotations:
              summary: "A stored freeze is malformed on backend etcd."
              description: For details, run "lockctl problems --console URL" or request /api/problems from the console.
              runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctlmalformedfreeze

  - name: a console that service discovery drops, under any job name
    interval: 1m
    input_series:
      - series: 'up{job="pods", instance="a"}'
        values: "1x5 stale"
      - series: 'lockctl_console_info{job="pods", instance="a"}'
        values: "1x5 stale"
    alert_rule_test:
      - eval_time: 7m
        alertname: LockctlConsoleDown
        exp_alerts: []
      - eval_time: 8m
        alertname: LockctlConsoleDown
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "Prometheus cannot find any lockctl console."
              description: "This console reports no problems while it is down. Clients of its lock API lose their locks unless another replica serves them."
              runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctlconsoledown

  - name: an unreachable backend alerts only when no console can reach it
    interval: 1m
    input_series:
      - series: 'lockctl_fleet_backend_up{backend="etcd", instance="a"}'
        values: "0x20"
      - series: 'lockctl_fleet_backend_up{backend="etcd", instance="b"}'
        values: "1x9 0x10"
    alert_rule_test:
      - eval_time: 9m
        alertname: LockctlBackendAway
        exp_alerts: []
      - eval_time: 12m
        alertname: LockctlBackendAway
        exp_alerts:
          - exp_labels: {severity: critical, backend: etcd}
            exp_annotations:
              summary: "No console can reach backend etcd."
              description: "If applications cannot reach the backend either, they lose their locks and cannot acquire new ones."
              runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctlbackendaway

  - name: an election without a leader, seen by two consoles, and a lost lock
    interval: 1m
    input_series:
      - series: 'lockctl_problems{backend="etcd", instance="a", rule="no-leader", severity="critical"}'
        values: "0 1x10"
      - series: 'lockctl_problems{backend="etcd", instance="b", rule="no-leader", severity="critical"}'
        values: "0 1x10"
      - series: 'lockctl_problems{backend="etcd", instance="a", rule="lock-lost", severity="warning"}'
        values: "0 0 2x10"
    alert_rule_test:
      - eval_time: 0m
        alertname: LockctlNoLeader
        exp_alerts: []
      - eval_time: 1m
        alertname: LockctlNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, backend: etcd, rule: no-leader}
            exp_annotations:
              summary: "Elections without a leader on backend etcd: 1."
              description: "To list the affected objects, run \"lockctl problems --console URL\" or request /api/problems from the console."
              runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctlnoleader
      - eval_time: 2m
        alertname: LockctlLockLost
        exp_alerts:
          - exp_labels: {severity: warning, backend: etcd, rule: lock-lost}
            exp_annotations:
              summary: "Locks lost on backend etcd because the holder's session ended: 2."
              description: "To list the affected objects, run \"lockctl problems --console URL\" or request /api/problems from the console."
              runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctllocklost

  - name: a lock that is held for hours
    interval: 1m
    input_series:
      - series: 'lockctl_fleet_lock_longest_hold_seconds{backend="etcd", kind="mutex", group="jobs/", instance="a"}'
        values: "0+60x300"
    alert_rule_test:
      - eval_time: 240m
        alertname: LockctlLockHeldLong
        exp_alerts: []
      - eval_time: 242m
        alertname: LockctlLockHeldLong
        exp_alerts:
          - exp_labels: {severity: warning, backend: etcd, kind: mutex, group: jobs/}
            exp_annotations:
              summary: "A mutex in group jobs/ on backend etcd has been held for 4h 2m 0s."
              runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctllockheldlong

  - name: a long wait
    interval: 1m
    input_series:
      - series: 'lockctl_fleet_lock_longest_wait_seconds{backend="etcd", kind="mutex", group="jobs/", instance="a"}'
        values: "0+60x60"
    alert_rule_test:
      - eval_time: 30m
        alertname: LockctlLongWait
        exp_alerts: []
      - eval_time: 32m
        alertname: LockctlLongWait
        exp_alerts:
          - exp_labels: {severity: warning, backend: etcd, kind: mutex, group: jobs/}
            exp_annotations:
              summary: "A client has been waiting 32m 0s for a mutex in group jobs/ on backend etcd."
              runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctllongwait

  - name: an unfinished queue item
    interval: 1m
    input_series:
      - series: 'lockctl_fleet_queue_oldest_item_age_seconds{backend="etcd", kind="queue", group="jobs/", instance="a"}'
        values: "0+60x90"
    alert_rule_test:
      - eval_time: 60m
        alertname: LockctlQueueOld
        exp_alerts: []
      - eval_time: 62m
        alertname: LockctlQueueOld
        exp_alerts:
          - exp_labels: {severity: warning, backend: etcd, group: jobs/}
            exp_annotations:
              summary: "A queue item in group jobs/ on backend etcd is still unfinished 1h 2m 0s after it became due."
              runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctlqueueold

  - name: dead letters
    interval: 1m
    input_series:
      - series: 'lockctl_fleet_queue_items{backend="etcd", kind="queue", group="jobs/", instance="a", state="dead"}'
        values: "0 3x10"
      - series: 'lockctl_fleet_queue_items{backend="etcd", kind="queue", group="jobs/", instance="a", state="ready"}'
        values: "500x11"
    alert_rule_test:
      - eval_time: 1m
        alertname: LockctlDeadLetters
        exp_alerts: []
      - eval_time: 2m
        alertname: LockctlDeadLetters
        exp_alerts:
          - exp_labels: {severity: warning, backend: etcd, group: jobs/}
            exp_annotations:
              summary: "Dead letters in group jobs/ on backend etcd: 3."
              runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctldeadletters

  - name: a job alerts only when it keeps failing
    interval: 1m
    input_series:
      - series: 'lockctl_fleet_jobs{backend="etcd", kind="job", group="jobs/", instance="a", outcome="failed"}'
        values: "0 1x3 0 1x10"
      - series: 'lockctl_fleet_jobs{backend="etcd", kind="job", group="jobs/", instance="a", outcome="completed"}'
        values: "5x20"
    alert_rule_test:
      - eval_time: 6m
        alertname: LockctlJobFailed
        exp_alerts: []
      - eval_time: 12m
        alertname: LockctlJobFailed
        exp_alerts:
          - exp_labels: {severity: warning, backend: etcd, group: jobs/, outcome: failed}
            exp_annotations:
              summary: "Jobs in group jobs/ on backend etcd whose last run has the outcome failed: 1."
              runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctljobfailed

  - name: a job that has not started on time
    interval: 1m
    input_series:
      - series: 'lockctl_fleet_job_late_seconds{backend="etcd", kind="job", group="jobs/", instance="a"}'
        values: "0+60x20"
    alert_rule_test:
      - eval_time: 10m
        alertname: LockctlJobLate
        exp_alerts: []
      - eval_time: 12m
        alertname: LockctlJobLate
        exp_alerts:
          - exp_labels: {severity: warning, backend: etcd, group: jobs/}
            exp_annotations:
              summary: "A job in group jobs/ on backend etcd should have started 12m 0s ago."
              runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctljoblate

  - name: a skipped tick alerts at once
    interval: 1m
    input_series:
      - series: 'lockctl_problems{backend="etcd", rule="job-skipped", instance="a"}'
        values: "0 1"
    alert_rule_test:
      - eval_time: 0m
        alertname: LockctlJobSkipped
        exp_alerts: []
      - eval_time: 1m
        alertname: LockctlJobSkipped
        exp_alerts:
          - exp_labels: {severity: warning, backend: etcd, rule: job-skipped}
            exp_annotations:
              summary: "Jobs on backend etcd that have skipped a late tick: 1."
              runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctljobskipped

  - name: a holder that has not started alerts at once
    interval: 1m
    input_series:
      - series: 'lockctl_problems{backend="etcd", rule="not-started", instance="a"}'
        values: "0 1"
    alert_rule_test:
      - eval_time: 0m
        alertname: LockctlNotStarted
        exp_alerts: []
      - eval_time: 1m
        alertname: LockctlNotStarted
        exp_alerts:
          - exp_labels: {severity: warning, backend: etcd, rule: not-started}
            exp_annotations:
              summary: "Locks on backend etcd whose new holder has not started: 1."
              runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctlnotstarted

  - name: an object alerts at nine tenths of its limit
    interval: 1m
    input_series:
      - series: 'lockctl_fleet_capacity_used_ratio{backend="etcd", kind="once", group="payments/", instance="a"}'
        values: "0.89 0.9"
    alert_rule_test:
      - eval_time: 0m
        alertname: LockctlNearlyFull
        exp_alerts: []
      - eval_time: 1m
        alertname: LockctlNearlyFull
        exp_alerts:
          - exp_labels: {severity: critical, backend: etcd, group: payments/}
            exp_annotations:
              summary: An object in group payments/ on backend etcd is at 90% of its size limit.
              runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctlnearlyfull
