# Prometheus alert rules for Sidelane. Thresholds are starting points: set the ages to what your targets promise. Those of
# paused targets and of backlogs are the console's and the doctor's; `for: 2m`: one reading alone wakes nobody.
groups:
  - name: sidelane
    rules:
      - alert: SidelaneTargetDown
        # While nothing waits for it, nobody asks the target whether it is back, and nobody is missing it. The window: a job that
        # waits alone is not due for the moment in which it tries the target. After "or": a target that comes and goes, while its
        # jobs do not get through; what an admin's pause has held up counts from its end.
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
          description: 'It is away, or comes and goes. No attempt is spent; it is probed every 30 s. It does not come back by itself: look after that system.'

      - alert: SidelaneTargetPaused
        # Whoever paused it knows of it, and may have said until when. After 8 h it is forgotten.
        expr: >-
          max by (target) (sidelane_target_paused_seconds{by="admin"}) >= 28800
          and on (target) max by (target) (sidelane_oldest_due_age_seconds) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'An admin paused {{ $labels.target }} {{ $value | humanizeDuration }} ago, and its jobs wait'
          description: 'Only a person resumes it. GET /targets says who paused it, and why.'

      - alert: SidelaneDeadJobs
        # The first part tells of news, and of which target; the second lasts as long as any DEAD row is there.
        expr: >-
          sum by (target) (increase(sidelane_jobs_dead_total[10m])) > 0
          or max(sidelane_backlog{state="DEAD"}) > 0
        labels: { severity: critical }
        annotations:
          summary: 'Jobs {{ with $labels.target }}of {{ . }} went DEAD{{ else }}are DEAD{{ end }}'
          description: 'They stay until somebody retries or skips them. The log line "job dead alert" has the reason.'

      - alert: SidelaneDeadJobsStay
        expr: max(sidelane_backlog{state="DEAD"}) > 0
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: 'There have been DEAD jobs for a day'
          description: 'Nobody has retried or skipped them. GET /jobs/dead/groups says what they died of.'

      - alert: SidelaneScheduleFails
        # It has run within a day, and never well; a slot that was skipped because it came too late is no success. For a
        # schedule that runs less often, make the windows longer. `for`: a run that failed is tried again within the hour.
        expr: >-
          sum by (target) (increase(sidelane_runs_ended_total{target=~"schedule:.+"}[26h])) > 0
          unless sum by (target) (increase(sidelane_runs_ended_total{target=~"schedule:.+",outcome=~"success|completed"}[26h])) > 0
        for: 1h
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.target }} has not succeeded for a day'
          description: 'GET /schedules/<code>/runs says how its last slots ended.'

      - alert: SidelaneBacklogAge
        # Jobs of a paused target have alerts of their own. The window: what an admin's pause has held up takes a while to run.
        expr: >-
          max by (target) (sidelane_oldest_due_age_seconds) >= 300
          unless on (target) max by (target) (sidelane_target_paused_seconds)
          unless on (target) max by (target) (max_over_time(sidelane_target_paused_seconds{by="admin"}[5m]))
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'The oldest due job of {{ $labels.target }} has waited for {{ $value | humanizeDuration }}'
          description: 'Too little concurrency, or a handler that became slow. GET /jobs/wait_reasons says what they wait for.'

      - alert: SidelaneNoOwner
        expr: max(sidelane_health_problems{problem="no_owner"}) > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $value }} partitions have due jobs and no live owner'
          description: 'No pod with its workers on, or none that takes partitions.'

      - alert: SidelaneUnknownTarget
        expr: max(sidelane_health_problems{problem="unknown_target"}) > 0
        labels: { severity: critical }
        annotations:
          summary: 'Jobs or schedules name {{ $value }} targets that no live pod knows'
          description: 'They wait until a pod registers the target. GET /health of a pod names them.'

      - alert: SidelaneClaimsLost
        expr: >-
          sum by (target) (increase(sidelane_claims_lost_total[10m])) > 0
          or sum by (target) (increase(sidelane_outcomes_lost_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: 'Runs of {{ $labels.target }} ended after their job belonged to somebody else'
          description: 'Pods stall beyond their leases: blocked event loops, stopped processes, or a slow database.'

      - alert: SidelaneLoopStalled
        expr: max by (instance, loop) (sidelane_loop_late_seconds) > 60
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'Loop {{ $labels.loop }} of {{ $labels.instance }} has had no good round for too long'
          description: 'It hangs or fails every time; the log line "loop failed and goes on" has the reason.'

      - alert: SidelaneEventLoopBlocked
        # One block is shown for 30 to 60 s only: no `for`, and a window, or it would fire nothing.
        expr: max by (instance) (max_over_time(sidelane_event_loop_blocked_seconds[5m])) > 2
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} did not get to its work for {{ $value | humanizeDuration }}'
          description: 'A handler computes on the main thread. Beyond 20 s its leases may be over.'

      - alert: SidelaneDatabaseUnreachable
        expr: max by (instance) (sidelane_health_problems{problem="database_unreachable"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} cannot ask the database'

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
          summary: 'Outcomes of {{ $labels.target }} could not be written at once'
          description: 'They are kept and written before anything else of their cell runs.'

      - alert: SidelaneSlotsSkipped
        # A schedule that is paused skips slots, too.
        expr: >-
          sum by (target) (increase(sidelane_slots_skipped_total[1h])) > 3
          unless on (target) max by (target) (max_over_time(sidelane_target_paused_seconds[1h]))
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.target }} skipped {{ $value }} slots within an hour'

      - alert: SidelaneLossyDropped
        expr: sum by (target, reason) (rate(sidelane_lossy_dropped_total[5m])) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Lossy jobs of {{ $labels.target }} are dropped: {{ $labels.reason }}'
