# Alerts on what the console of lockctl tells. docs/operations.md says what to do for each.
#
# Thresholds and severities are those of the default rules of "lockctl problems", whose page is docs/reference/problems.md. Alerts on
# lockctl_problems go by the rules that the console was given.
#
# "max by" makes one alert of what several consoles see. To leave out a group of names, such as locks that are
# meant to be held for ever, add a matcher: lockctl_fleet_lock_longest_hold_seconds{group!="daemons/"}.
groups:
  - name: lockctl
    rules:
      - alert: LockctlConsoleDown
        expr: up{job="lockctl"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The lockctl console {{ $labels.instance }} can't be scraped.
          description: Locks work without it, but nobody is told of problems with them.
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctlconsoledown

      - alert: LockctlBackendAway
        expr: max by (backend) (lockctl_fleet_backend_up) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No console can reach {{ $labels.backend }}.
          description: If programs can't either, they lose their locks and get no new ones.
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctlbackendaway

      - alert: LockctlNoLeader
        expr: max by (backend, rule) (lockctl_problems{rule="no-leader"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "Elections without a leader on {{ $labels.backend }}: {{ $value }}."
          description: The console's /api/problems names them, and so does "lockctl problems --console URL".
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctlnoleader

      - alert: LockctlLockLost
        expr: max by (backend, rule) (lockctl_problems{rule="lock-lost"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "Locks on {{ $labels.backend }} whose holder's session has ended while it held them: {{ $value }}."
          description: The console's /api/problems names them, and so does "lockctl problems --console URL".
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctllocklost

      - alert: LockctlLockHeldLong
        expr: max by (backend, kind, group) (lockctl_fleet_lock_longest_hold_seconds) > 4 * 3600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A {{ $labels.kind }} in {{ $labels.group }} on {{ $labels.backend }} has been held for {{ $value | humanizeDuration }}.
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctllockheldlong

      - alert: LockctlLongWait
        expr: max by (backend, kind, group) (lockctl_fleet_lock_longest_wait_seconds) > 30 * 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Somebody has waited for {{ $value | humanizeDuration }} for a {{ $labels.kind }} in {{ $labels.group }} on {{ $labels.backend }}.
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctllongwait

      - alert: LockctlQueueOld
        expr: max by (backend, group) (lockctl_fleet_queue_oldest_item_age_seconds) > 3600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: An item of a queue in {{ $labels.group }} on {{ $labels.backend }} has been due for {{ $value | humanizeDuration }}.
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctlqueueold

      - alert: LockctlDeadLetters
        expr: max by (backend, group) (lockctl_fleet_queue_items{state="dead"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Dead letters in queues of {{ $labels.group }} on {{ $labels.backend }}: {{ $value }}."
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctldeadletters

      - alert: LockctlJobFailed
        expr: max by (backend, group, outcome) (lockctl_fleet_jobs{outcome=~"failed|abandoned"}) > 0
        for: 5m # a retry may help
        labels: {severity: warning}
        annotations:
          summary: "The last runs of jobs in {{ $labels.group }} on {{ $labels.backend }}: {{ $value }} {{ $labels.outcome }}."
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctljobfailed

      - alert: LockctlJobLate
        expr: max by (backend, group) (lockctl_fleet_job_late_seconds) > 10 * 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A job in {{ $labels.group }} on {{ $labels.backend }} should have run {{ $value | humanizeDuration }} ago.
          runbook_url: https://github.com/lockctl/lockctl/blob/main/docs/operations.md#lockctljoblate
