# Rules for Prometheus: `rule_files: [alerts.yaml]`. Without a cluster, remove the group tidegate-cluster.
groups:
  - name: tidegate
    rules:
      - alert: TidegatePressure
        expr: max by (job_name, vertex) (tidegate_vertex_pressure) > 0.8
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "'{{ $labels.vertex }}' of job {{ $labels.job_name }} holds the job back"
          description: Its dashboard says why, and what to do.
      - alert: TidegateStagePressure
        expr: max by (job_name, stage) (tidegate_stage_pressure) > 0.8
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Stage '{{ $labels.stage }}' of job {{ $labels.job_name }} is under critical pressure"
          description: The dashboard names what it waits for.
      - alert: TidegateLagGrows
        expr: >
          max by (job_name) (tidegate_subtask_watermark_lag_seconds) > 60
          and max by (job_name) (deriv(tidegate_subtask_watermark_lag_seconds[5m])) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "job {{ $labels.job_name }} is {{ $value | humanizeDuration }} behind, and falls back further"
      - alert: TidegateUnreadRecordsGrow
        expr: sum by (job_name) (deriv(tidegate_kafka_records_lag[10m])) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "job {{ $labels.job_name }} reads Kafka more slowly than records come"
      - alert: TidegateRecordsAreLate
        expr: >
          sum by (job_name, vertex) (rate(tidegate_subtask_late_records_total[5m]))
          > 0.1 * sum by (job_name, vertex) (rate(tidegate_subtask_records_in_total[5m]))
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "'{{ $labels.vertex }}' of job {{ $labels.job_name }} leaves out more than a tenth of its records as late"
          description: Its dashboard shows where event time is, and how to set it back.
      - alert: TidegateRecordsAreRejected
        expr: max by (job_name, vertex) (avg_over_time(tidegate_vertex_rejected_ratio[5m])) > 0.1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "'{{ $labels.vertex }}' of job {{ $labels.job_name }} rejects {{ $value | humanizePercentage }} of its records"
          description: Its dashboard lists the dead letters by reason.
      - alert: TidegateCheckpointsFail
        expr: increase(tidegate_job_checkpoints_failed_total[10m]) >= 3
        labels: { severity: critical }
        annotations:
          summary: "checkpoints of job {{ $labels.job_name }} fail: after a failure it would repeat much work"
      - alert: TidegateCheckpointFileLost
        expr: increase(tidegate_job_checkpoint_lost_files_total[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "a file of the newest checkpoint of job {{ $labels.job_name }} was deleted or cut short"
          description: The job saves that state again. Find the script or the bucket's rule that deletes its files.
      - alert: TidegateNoCheckpoint
        expr: >
          rate(tidegate_job_checkpoints_triggered_total[15m]) > 0
          and rate(tidegate_job_checkpoints_completed_total[15m]) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "no checkpoint of job {{ $labels.job_name }} was completed in 15 minutes"
      - alert: TidegateOutsideSystemSilent
        expr: max by (job_name, vertex) (tidegate_subtask_silence_seconds) > 30
        labels: { severity: critical }
        annotations:
          summary: "the system behind '{{ $labels.vertex }}' of job {{ $labels.job_name }} does not answer"
  - name: tidegate-cluster
    rules:
      - alert: TidegateNoLeader
        # A target that is down has no series that could be 0.
        expr: absent(tidegate_jobmanager_leads == 1)
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "no JobManager leads or answers: no job is started, restarted or recorded"
      - alert: TidegateJobManagerLost
        expr: max(tidegate_cluster_jobmanagers) - sum(max by (jobmanager) (tidegate_jobmanager_knows_leader)) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "the cluster lacks {{ $value }} of its JobManagers"
          description: "`tidegate members` shows which. If all answer there, make each a target of Prometheus."
      - alert: TidegateJobFailed
        expr: max by (job_name) (tidegate_cluster_job_failed) == 1
        labels: { severity: critical }
        annotations:
          summary: "job {{ $labels.job_name }} has failed, and does not restart"
          description: "`tidegate list --all` has the error. The alert ends when another job with this name starts."
      - alert: TidegateJobWithoutMaster
        expr: tidegate_cluster_job_answers == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "job {{ $labels.job_name }} does not run: it waits for slots, or its process doesn't answer"
          description: "`tidegate list` says what it waits for."
      - alert: TidegateCopyIsOld
        # With `replication-interval: 0 s`, a copy is still as old as the time between two checkpoints.
        expr: >
          max by (job_name) (tidegate_replication_lag_seconds)
          > on () group_left clamp_min(3 * max(tidegate_replication_interval_seconds), 60)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "the loss of its region would make job {{ $labels.job_name }} repeat {{ $value | humanizeDuration }} of work"
          description: "`tidegate region status` says why its copy is old."
      - alert: TidegateJobIsUnprotected
        expr: min by (job_name) (tidegate_replication_protected) == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "job {{ $labels.job_name }} asks for checkpoints in 2 regions, but no standby covers its output"
          description: "`tidegate region status` says why, and if its output waits."
      - alert: TidegateRegionSilent
        expr: max by (region_name) (tidegate_region_up) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "region {{ $labels.region_name }} does not answer"
          description: "`tidegate region status` shows where its jobs run, and which of them wait."
      - alert: TidegateRegionEndpointDown
        expr: max by (region_name) (tidegate_region_endpoint_up) == 0 and max by (region_name) (tidegate_region_up) == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "region {{ $labels.region_name }} runs, but its endpoint does not answer: check its load balancer"
      - alert: TidegateStandbyLacksSlots
        expr: max by (region_name) (tidegate_region_missing_slots) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "region {{ $labels.region_name }} lacks {{ $value }} slots to take over all jobs"
          description: Start more TaskManagers there.
