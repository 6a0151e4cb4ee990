# Prometheus alert rules for Sidelane. The thresholds are starting points: adjust them to your latency goals. The pause
# and backlog thresholds match the console and `sidelane doctor`. `for: 2m` keeps a single sample from firing an alert.
# The section "Alerts" of docs/operations.md links each alert to its instructions.
groups:
  - name: sidelane
    rules:
      - alert: SidelaneTargetDown
        # Fires only if jobs are waiting, because an idle target is not probed and its outage affects no job. The 5m window
        # covers the moment when the only waiting job runs as the probe and is not due. The part after "or" catches a flapping
        # target whose jobs are not delivered. After an admin pause, that part waits 30 minutes from the resume.
        expr: >-
          max by (target) (sidelane_target_paused_seconds{by="engine"}) >= 1800
          and on (target) max by (target) (max_over_time(sidelane_oldest_due_age_seconds[5m])) > 0
          or max by (target) (sidelane_oldest_due_age_seconds) >= 1800
          and on (target) max by (target) (max_over_time(sidelane_target_paused_seconds{by="engine"}[5m]))
          unless on (target) max by (target) (max_over_time(sidelane_target_paused_seconds{by="admin"}[30m]))
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'Jobs have not reached {{ $labels.target }} for {{ $value | humanizeDuration }}'
          description: 'The target is unavailable or flapping. Check the downstream system. Sidelane probes it every 30 s, and waiting jobs use no attempts.'

      - alert: SidelaneTargetPaused
        # An admin pause is deliberate, so this fires only after 8 hours, when it has probably been forgotten.
        expr: >-
          max by (target) (sidelane_target_paused_seconds{by="admin"}) >= 28800
          and on (target) max by (target) (sidelane_oldest_due_age_seconds) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'An admin paused {{ $labels.target }} {{ $value | humanizeDuration }} ago, and its jobs are waiting'
          description: 'The target stays paused until an admin resumes it. GET /targets shows who paused it and why.'

      - alert: SidelaneDeadJobs
        # The first part names the targets with new dead jobs. The second part fires for as long as any dead job exists.
        expr: >-
          sum by (target) (increase(sidelane_jobs_dead_total[10m])) > 0
          or max(sidelane_backlog{state="DEAD"}) > 0
        labels: { severity: critical }
        annotations:
          summary: 'Jobs {{ with $labels.target }}of {{ . }} became DEAD{{ else }}are DEAD{{ end }}'
          description: 'Dead jobs do not run again automatically. Find the cause in the log line "job dead alert", then retry or skip (delete) them.'

      - alert: SidelaneDeadJobsStay
        expr: max(sidelane_backlog{state="DEAD"}) > 0
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: 'There have been DEAD jobs for a day'
          description: 'Retry or skip (delete) the dead jobs. GET /jobs/dead/groups lists them by error.'

      - alert: SidelaneScheduleFails
        # The schedule ran in the last day but never succeeded. A run that was skipped for being late is not a success. Use
        # longer windows for schedules that run less often. `for: 1h` leaves time for the retries of a failed run.
        expr: >-
          sum by (target) (increase(sidelane_runs_ended_total{target=~"schedule:.+"}[26h])) > 0
          unless sum by (target) (increase(sidelane_runs_ended_total{target=~"schedule:.+",outcome=~"success|completed"}[26h])) > 0
        for: 1h
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.target }} has not succeeded for a day'
          description: 'GET /schedules/<code>/runs shows the results of recent runs.'

      - alert: SidelaneBacklogAge
        # Paused targets have their own alerts. The 5m window gives the backlog time to clear after an admin pause.
        expr: >-
          max by (target) (sidelane_oldest_due_age_seconds) >= 300
          unless on (target) max by (target) (sidelane_target_paused_seconds)
          unless on (target) max by (target) (max_over_time(sidelane_target_paused_seconds{by="admin"}[5m]))
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'The oldest due job of {{ $labels.target }} has waited for {{ $value | humanizeDuration }}'
          description: 'Concurrency may be too low, or the handler may be slow. GET /jobs/wait_reasons shows why jobs are waiting.'

      - alert: SidelaneNoOwner
        expr: max(sidelane_health_problems{problem="no_owner"}) > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $value }} partitions have due jobs and no live owner'
          description: 'No pod is processing these partitions. Check that at least one pod has workers on and is not drained.'

      - alert: SidelaneUnknownTarget
        expr: max(sidelane_health_problems{problem="unknown_target"}) > 0
        labels: { severity: critical }
        annotations:
          summary: 'Jobs or schedules use {{ $value }} targets that no live pod has registered'
          description: 'The jobs wait until a pod registers their target. GET /health on a pod lists the targets.'

      - alert: SidelaneClaimsLost
        expr: >-
          sum by (target) (increase(sidelane_claims_lost_total[10m])) > 0
          or sum by (target) (increase(sidelane_outcomes_lost_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: 'Runs of {{ $labels.target }} lost ownership of their job before they finished'
          description: 'Pods are stalling for longer than their leases. Check for blocked event loops, suspended processes or a slow database.'

      - alert: SidelaneLoopStalled
        expr: max by (instance, loop) (sidelane_loop_late_seconds) > 60
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'Background loop {{ $labels.loop }} on {{ $labels.instance }} is stalled'
          description: 'The loop hangs or fails on every iteration. The log line "loop failed and goes on" has the error.'

      - alert: SidelaneEventLoopBlocked
        # The metric shows a block for only 30 to 60 s, so this rule uses a window and no `for`.
        expr: max by (instance) (max_over_time(sidelane_event_loop_blocked_seconds[5m])) > 2
        labels: { severity: warning }
        annotations:
          summary: 'The event loop of {{ $labels.instance }} was blocked for {{ $value | humanizeDuration }}'
          description: 'Check for handlers that do CPU-bound work on the main thread. After a block of more than 20 s, the pod may lose its leases.'

      - alert: SidelaneDatabaseUnreachable
        expr: max by (instance) (sidelane_health_problems{problem="database_unreachable"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} cannot reach the database'

      - alert: SidelaneNoMajority
        expr: max(sidelane_health_problems{problem="no_majority"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'No majority of MongoDB members acknowledges writes'

      - alert: SidelaneOutcomesKept
        expr: sum by (target) (increase(sidelane_outcomes_kept_total[10m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Writing job outcomes of {{ $labels.target }} failed'
          description: 'The pod keeps the outcomes in memory and writes them before it runs more jobs of that target and partition. Check the database.'

      - alert: SidelaneSlotsSkipped
        # Paused schedules are excluded, because they are expected to skip runs.
        expr: >-
          sum by (target) (increase(sidelane_slots_skipped_total[1h])) > 3
          unless on (target) max by (target) (max_over_time(sidelane_target_paused_seconds[1h]))
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.target }} skipped {{ $value }} scheduled runs within an hour'

      - alert: SidelaneLossyDropped
        expr: sum by (target, reason) (rate(sidelane_lossy_dropped_total[5m])) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Lossy (best-effort) jobs of {{ $labels.target }} are being dropped: {{ $labels.reason }}'
