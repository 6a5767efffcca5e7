# Prometheus alerting rules for the lockctl console's metrics. docs/operations.md has a runbook for each alert.
#
# Thresholds and severities match the default rules of "lockctl problems" (see docs/reference/problems.md).
# The alerts on lockctl_problems use the thresholds in the console's own rules file instead.
#
# "max by" merges the series from several consoles into one alert. To exclude a group of names, such as locks
# that are meant to be held indefinitely, add a matcher:
#
#   lockctl_fleet_lock_longest_hold_seconds{group!="daemons/"}
groups:
  - name: lockctl
    rules:
      - alert: LockctlConsoleDown
        # Service discovery drops a console that is gone, which leaves no "up" series to be 0.
        expr: up{job="lockctl"} == 0 or (absent(lockctl_console_info) unless on () up{job="lockctl"} == 0)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Prometheus cannot {{ with $labels.instance }}scrape the lockctl console {{ . }}{{ else }}find any lockctl console{{ end }}.
          description: This console reports no problems while it is down. Clients of its lock API lose their locks unless another replica serves them.
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctlconsoledown

      - alert: LockctlBackendAway
        expr: max by (backend) (lockctl_fleet_backend_up) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No console can reach backend {{ $labels.backend }}.
          description: If applications cannot reach the backend either, they lose their locks and cannot acquire new ones.
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctlbackendaway

      - alert: LockctlNoLeader
        expr: max by (backend, rule) (lockctl_problems{rule="no-leader"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "Elections without a leader on backend {{ $labels.backend }}: {{ $value }}."
          description: To list the affected objects, run "lockctl problems --console URL" or request /api/problems from the console.
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctlnoleader

      - alert: LockctlLockLost
        expr: max by (backend, rule) (lockctl_problems{rule="lock-lost"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "Locks lost on backend {{ $labels.backend }} because the holder's session ended: {{ $value }}."
          description: To list the affected objects, run "lockctl problems --console URL" or request /api/problems from the console.
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctllocklost

      - alert: LockctlDeadlock
        expr: max by (backend, rule) (lockctl_problems{rule="deadlock"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "Locks in a deadlock on backend {{ $labels.backend }}: {{ $value }}."
          description: To list the affected objects, run "lockctl problems --console URL" or request /api/problems from the console.
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctldeadlock

      - alert: LockctlMalformedFreeze
        expr: max by (backend, rule) (lockctl_problems{rule="malformed-freeze"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "A stored freeze is malformed on backend {{ $labels.backend }}."
          description: For details, run "lockctl problems --console URL" or request /api/problems from the console.
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctlmalformedfreeze

      - alert: LockctlLockHeldLong
        expr: max by (backend, kind, group) (lockctl_fleet_lock_longest_hold_seconds) > 4 * 3600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A {{ $labels.kind }} in group {{ $labels.group }} on backend {{ $labels.backend }} has been held for {{ $value | humanizeDuration }}.
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctllockheldlong

      - alert: LockctlLongWait
        expr: max by (backend, kind, group) (lockctl_fleet_lock_longest_wait_seconds) > 30 * 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A client has been waiting {{ $value | humanizeDuration }} for a {{ $labels.kind }} in group {{ $labels.group }} on backend {{ $labels.backend }}.
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctllongwait

      - alert: LockctlNotStarted
        expr: max by (backend, rule) (lockctl_problems{rule="not-started"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "Locks on backend {{ $labels.backend }} whose new holder has not started: {{ $value }}."
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctlnotstarted

      - alert: LockctlQueueOld
        expr: max by (backend, group) (lockctl_fleet_queue_oldest_item_age_seconds) > 3600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A queue item in group {{ $labels.group }} on backend {{ $labels.backend }} is still unfinished {{ $value | humanizeDuration }} after it became due.
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctlqueueold

      - alert: LockctlDeadLetters
        expr: max by (backend, group) (lockctl_fleet_queue_items{state="dead"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Dead letters in group {{ $labels.group }} on backend {{ $labels.backend }}: {{ $value }}."
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctldeadletters

      - alert: LockctlJobFailed
        expr: max by (backend, group, outcome) (lockctl_fleet_jobs{outcome=~"failed|abandoned"}) > 0
        for: 5m # allow time for a retry to succeed
        labels: {severity: warning}
        annotations:
          summary: "Jobs in group {{ $labels.group }} on backend {{ $labels.backend }} whose last run has the outcome {{ $labels.outcome }}: {{ $value }}."
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctljobfailed

      - alert: LockctlJobLate
        expr: max by (backend, group) (lockctl_fleet_job_late_seconds) > 10 * 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A job in group {{ $labels.group }} on backend {{ $labels.backend }} should have started {{ $value | humanizeDuration }} ago.
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctljoblate

      - alert: LockctlJobSkipped
        expr: max by (backend, rule) (lockctl_problems{rule="job-skipped"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "Jobs on backend {{ $labels.backend }} that have skipped a late tick: {{ $value }}."
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctljobskipped

      - alert: LockctlNearlyFull
        expr: max by (backend, group) (lockctl_fleet_capacity_used_ratio) >= 0.9
        labels: {severity: critical}
        annotations:
          summary: An object in group {{ $labels.group }} on backend {{ $labels.backend }} is at {{ $value | humanizePercentage }} of its size limit.
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctlnearlyfull
