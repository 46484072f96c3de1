# Cases for `make alerts`. In each, all is well for 20 minutes; half an hour later, exactly the listed alerts fire.
rule_files: [../../actors/grafana/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a dead cluster
    interval: 1m
    input_series:
      - { series: 'tidegate_jobmanager_leads', values: 1+0x20 stale }
      - { series: 'tidegate_jobmanager_knows_leader', values: 1+0x20 stale }
      - { series: 'tidegate_cluster_jobmanagers', values: 1+0x20 stale }
    promql_expr_test:
      - &quiet { expr: ALERTS, eval_time: 19m, exp_samples: [] }
      - expr: &firing count by (alertname, job_name, region_name) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="TidegateNoLeader"}', value: 1 }

  - name: no majority
    interval: 1m
    input_series:
      - { series: 'tidegate_jobmanager_leads', values: 1+0x20 0+0x30 }
    promql_expr_test:
      - *quiet
      - expr: *firing
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="TidegateNoLeader"}', value: 1 }

  - name: a lost JobManager
    interval: 1m
    input_series:
      - { series: 'tidegate_jobmanager_leads', values: 1+0x50 }
      - { series: 'tidegate_cluster_jobmanagers', values: 3+0x50 }
      - { series: 'tidegate_jobmanager_knows_leader{jobmanager="1"}', values: 1+0x50 }
      - { series: 'tidegate_jobmanager_knows_leader{jobmanager="2"}', values: 1+0x50 }
      - { series: 'tidegate_jobmanager_knows_leader{jobmanager="3"}', values: 1+0x20 stale }
    promql_expr_test:
      - *quiet
      - expr: *firing
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="TidegateJobManagerLost"}', value: 1 }

  - name: a failed job
    interval: 1m
    input_series:
      - { series: 'tidegate_jobmanager_leads', values: 1+0x50 }
      - { series: 'tidegate_cluster_job_answers{job_name="orders"}', values: 1+0x20 stale }
      - { series: 'tidegate_cluster_job_failed{job_name="orders"}', values: _x21 1+0x30 }
    promql_expr_test:
      - *quiet
      - expr: *firing
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="TidegateJobFailed", job_name="orders"}', value: 1 }

  - name: a job without slots
    interval: 1m
    input_series:
      - { series: 'tidegate_jobmanager_leads', values: 1+0x50 }
      - { series: 'tidegate_cluster_job_answers{job_name="orders"}', values: 1+0x20 0+0x30 }
    promql_expr_test:
      - *quiet
      - expr: *firing
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="TidegateJobWithoutMaster", job_name="orders"}', value: 1 }

  - name: a silent database
    interval: 1m
    input_series:
      - { series: 'tidegate_jobmanager_leads', values: 1+0x50 }
      - { series: 'tidegate_vertex_pressure{job_name="orders"}', values: 0.7+0x20 0.9+0x30 }
      - { series: 'tidegate_stage_pressure{job_name="orders"}', values: 0.7+0x20 0.9+0x30 }
      - { series: 'tidegate_subtask_silence_seconds{job_name="orders"}', values: 20+0x20 40+0x30 }
    promql_expr_test:
      - *quiet
      - expr: *firing
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="TidegatePressure", job_name="orders"}', value: 1 }
          - { labels: '{alertname="TidegateStagePressure", job_name="orders"}', value: 1 }
          - { labels: '{alertname="TidegateOutsideSystemSilent", job_name="orders"}', value: 1 }

  - name: a job that falls behind
    interval: 1m
    input_series:
      - { series: 'tidegate_jobmanager_leads', values: 1+0x50 }
      - { series: 'tidegate_subtask_watermark_lag_seconds{job_name="orders"}', values: 90+0x20 90+30x30 }
      - { series: 'tidegate_kafka_records_lag{job_name="orders"}', values: 900-10x20 700+100x30 }
    promql_expr_test:
      - *quiet
      - expr: *firing
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="TidegateLagGrows", job_name="orders"}', value: 1 }
          - { labels: '{alertname="TidegateUnreadRecordsGrow", job_name="orders"}', value: 1 }

  - name: late records
    interval: 1m
    input_series:
      - { series: 'tidegate_jobmanager_leads', values: 1+0x50 }
      - { series: 'tidegate_subtask_records_in_total{job_name="orders"}', values: 0+100x50 }
      - { series: 'tidegate_subtask_late_records_total{job_name="orders"}', values: 0+5x20 120+20x30 }
    promql_expr_test:
      - *quiet
      - expr: *firing
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="TidegateRecordsAreLate", job_name="orders"}', value: 1 }

  - name: rejected records
    interval: 1m
    input_series:
      - { series: 'tidegate_jobmanager_leads', values: 1+0x50 }
      - { series: 'tidegate_vertex_rejected_ratio{job_name="orders"}', values: 0.05+0x20 1+0x30 }
    promql_expr_test:
      - *quiet
      - expr: *firing
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="TidegateRecordsAreRejected", job_name="orders"}', value: 1 }

  - name: checkpoints that fail
    interval: 1m
    input_series:
      - { series: 'tidegate_jobmanager_leads', values: 1+0x50 }
      - { series: 'tidegate_job_checkpoints_triggered_total{job_name="orders"}', values: 0+1x50 }
      - { series: 'tidegate_job_checkpoints_completed_total{job_name="orders"}', values: 0+1x20 20+0x30 }
      - { series: 'tidegate_job_checkpoints_failed_total{job_name="orders"}', values: 0+0x20 1+1x30 }
    promql_expr_test:
      - *quiet
      - expr: *firing
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="TidegateCheckpointsFail", job_name="orders"}', value: 1 }
          - { labels: '{alertname="TidegateNoCheckpoint", job_name="orders"}', value: 1 }

  - name: a file that a checkpoint has lost
    interval: 1m
    input_series:
      - { series: 'tidegate_jobmanager_leads', values: 1+0x50 }
      - { series: 'tidegate_job_checkpoint_lost_files_total{job_name="orders"}', values: 0+0x45 1+0x5 }
    promql_expr_test:
      - *quiet
      - expr: *firing
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="TidegateCheckpointFileLost", job_name="orders"}', value: 1 }

  - name: a lost region, seen by a target that has the label region itself
    interval: 1m
    input_series:
      - { series: 'tidegate_jobmanager_leads', values: 1+0x50 }
      - { series: 'tidegate_region_up{region="east", exported_region="east", region_name="east"}', values: 1+0x50 }
      - { series: 'tidegate_region_up{region="east", exported_region="west", region_name="west"}', values: 1+0x20 0+0x30 }
      - { series: 'tidegate_region_endpoint_up{region="east", exported_region="west", region_name="west"}', values: 1+0x20 0+0x30 }
      - { series: 'tidegate_replication_interval_seconds', values: 60+0x50 }
      - { series: 'tidegate_replication_lag_seconds{job_name="orders"}', values: 100+0x20 100+60x30 }
      - { series: 'tidegate_replication_protected{job_name="orders"}', values: 1+0x20 0+0x30 }
    promql_expr_test:
      - *quiet
      - expr: *firing
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="TidegateRegionSilent", region_name="west"}', value: 1 }
          - { labels: '{alertname="TidegateJobIsUnprotected", job_name="orders"}', value: 1 }
          - { labels: '{alertname="TidegateCopyIsOld", job_name="orders"}', value: 1 }

  - name: a standby that could not take over
    interval: 1m
    input_series:
      - { series: 'tidegate_jobmanager_leads', values: 1+0x50 }
      - { series: 'tidegate_region_up{region="east", exported_region="west", region_name="west"}', values: 1+0x50 }
      - { series: 'tidegate_region_endpoint_up{region="east", exported_region="west", region_name="west"}', values: 1+0x20 0+0x30 }
      - { series: 'tidegate_region_missing_slots{region="east", exported_region="west", region_name="west"}', values: 0+0x20 2+0x30 }
    promql_expr_test:
      - *quiet
      - expr: *firing
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="TidegateRegionEndpointDown", region_name="west"}', value: 1 }
          - { labels: '{alertname="TidegateStandbyLacksSlots", region_name="west"}', value: 1 }
