# promtool test rules lockstep.rules_test.yml: each alert fires on what it is
# for, and none on a healthy cluster.
rule_files: [lockstep.rules.yml]
evaluation_interval: 15s
tests:
  - interval: 15s
    name: a healthy cluster
    input_series:
      - {series: 'up{job="lockstep",instance="a"}', values: '1x80'}
      - {series: 'lockstep_node_alive{instance="a",node="2"}', values: '1x80'}
      - {series: 'lockstep_broker_up{instance="a"}', values: '1x80'}
      - {series: 'lockstep_broker_lacks_authorizer{instance="a"}', values: '0x80'}
      - {series: 'lockstep_group_leader{instance="a",group="0"}', values: '1x80'}
      - {series: 'lockstep_partitions_not_ready{instance="a"}', values: '0x80'}
      - {series: 'lockstep_partitions_quarantined{instance="a",group="0"}', values: '0x80'}
      - {series: 'lockstep_state_diverged{instance="a",group="0"}', values: '0x80'}
      - {series: 'lockstep_state_divergences_total{instance="a",group="0"}', values: '0x80'}
      - {series: 'lockstep_unreplicated_records{instance="a"}', values: '0x80'}
      - {series: 'lockstep_broker_lag_seconds{instance="a",group="0"}', values: '10x80'}
      - {series: 'lockstep_raft_log_held_bytes{instance="a"}', values: '100x80'}
      - {series: 'lockstep_raft_log_limit_bytes{instance="a"}', values: '1000x80'}
      - {series: 'lockstep_raft_groups_throttled{instance="a"}', values: '0x80'}
      - {series: 'lockstep_log_wait_seconds_left{instance="a"}', values: '-1x80'}
      - {series: 'lockstep_one_copy{instance="a"}', values: '0x80'}
      - {series: 'lockstep_clock_offset_seconds{instance="a"}', values: '2x80'}
      - {series: 'lockstep_disk_sync_seconds{instance="a"}', values: '0.02x80'}
      - {series: 'lockstep_disk_stall_seconds{instance="a"}', values: '0x20 3x4 0x55'}
      - {series: 'lockstep_node_leadership_losses{instance="a",node="2"}', values: '2x80'}
      - {series: 'lockstep_node_backoff_seconds{instance="a",node="2"}', values: '50x80'}
      - {series: 'lockstep_raft_term{instance="a",group="0"}', values: '3x40 4x40'}
      - {series: 'lockstep_copy_partitions{instance="a"}', values: '0x80'}
      - {series: 'lockstep_copy_received_bytes_total{instance="a"}', values: '5x80'}
      - {series: 'lockstep_scrub_findings_total{instance="a"}', values: '1x80'}
      - {series: 'lockstep_scrub_overdue{instance="a"}', values: '0x80'}
      - {series: 'lockstep_broker_flush_errors_total{instance="a"}', values: '2x80'}
      - {series: 'lockstep_backup_proven_age_seconds{instance="a"}', values: '90000+15x80'}
      - {series: 'lockstep_backup_damaged_generations{instance="a"}', values: '0x80'}
      - {series: 'lockstep_certificate_expiry_timestamp_seconds{instance="a",certificate="ssl"}', values: '2678400x80'}
      - {series: 'lockstep_transaction_oldest_open_seconds{instance="a",group="0"}', values: '0x80'}
    promql_expr_test:
      - {expr: 'count(ALERTS) or vector(0)', eval_time: 15m, exp_samples: [{labels: '{}', value: 0}]}
  - interval: 15s
    name: everything is wrong
    input_series:
      - {series: 'up{job="lockstep",instance="a"}', values: '0x80'}
      - {series: 'lockstep_node_alive{instance="a",node="2"}', values: '0x80'}
      - {series: 'lockstep_node_alive{instance="b",node="2"}', values: '0x80'}
      - {series: 'lockstep_broker_up{instance="a"}', values: '0x80'}
      - {series: 'lockstep_broker_lacks_authorizer{instance="a"}', values: '1x80'}
      - {series: 'lockstep_group_leader{instance="a",group="0"}', values: '0x80'}
      - {series: 'lockstep_partitions_not_ready{instance="a"}', values: '4x80'}
      - {series: 'lockstep_partitions_quarantined{instance="a",group="0"}', values: '1x80'}
      - {series: 'lockstep_state_diverged{instance="a",group="0"}', values: '1x80'}
      - {series: 'lockstep_state_divergences_total{instance="b",group="0"}', values: '0x20 1x60'}
      - {series: 'lockstep_unreplicated_records{instance="a"}', values: '148x80'}
      - {series: 'lockstep_broker_lag_seconds{instance="a",group="0"}', values: '40x80'}
      - {series: 'lockstep_raft_log_held_bytes{instance="a"}', values: '900x80'}
      - {series: 'lockstep_raft_log_limit_bytes{instance="a"}', values: '1000x80'}
      - {series: 'lockstep_raft_groups_throttled{instance="a"}', values: '1x80'}
      - {series: 'lockstep_disk_sync_seconds{instance="a"}', values: '0.3x80'}
      - {series: 'lockstep_disk_stall_seconds{instance="a"}', values: '4x80'}
      - {series: 'lockstep_node_leadership_losses{instance="a",node="2"}', values: '3x80'}
      - {series: 'lockstep_node_leadership_losses{instance="b",node="2"}', values: '3x80'}
      - {series: 'lockstep_node_backoff_seconds{instance="a",node="2"}', values: '50x80'}
      - {series: 'lockstep_raft_term{instance="a",group="0"}', values: '3+1x80'}
      - {series: 'lockstep_copy_partitions{instance="a"}', values: '7x80'}
      - {series: 'lockstep_copy_received_bytes_total{instance="a"}', values: '5x80'}
      - {series: 'lockstep_scrub_findings_total{instance="a"}', values: '0x20 1x60'}
      - {series: 'lockstep_scrub_overdue{instance="a"}', values: '1x80'}
      - {series: 'lockstep_broker_flush_errors_total{instance="a"}', values: '0x20 3x60'}
      - {series: 'lockstep_clock_offset_seconds{instance="a"}', values: '-3600x80'}
      - {series: 'lockstep_disk_seconds_left{instance="a"}', values: '18000x80'}
      - {series: 'lockstep_disk_low{instance="b"}', values: '1x80'}
      - {series: 'lockstep_backup_age_seconds{instance="a"}', values: '0+15x80'}
      - {series: 'lockstep_backup_proven_age_seconds{instance="a"}', values: '172800+15x80'}
      - {series: 'lockstep_backup_damaged_generations{instance="a"}', values: '1x80'}
      - {series: 'lockstep_certificate_expiry_timestamp_seconds{instance="a",certificate="ssl"}', values: '2505600x80'}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LockstepNotScraped"}', value: 1}
          - {labels: '{alertname="LockstepNodeAway"}', value: 1}
          - {labels: '{alertname="LockstepBrokerDown"}', value: 1}
          - {labels: '{alertname="LockstepBrokerLacksAuthorizer"}', value: 1}
          - {labels: '{alertname="LockstepGroupWithoutLeader"}', value: 1}
          - {labels: '{alertname="LockstepPartitionsUnavailable"}', value: 1}
          - {labels: '{alertname="LockstepDiverged"}', value: 2}
          - {labels: '{alertname="LockstepQuarantine"}', value: 1}
          - {labels: '{alertname="LockstepUnreplicatedRecords"}', value: 1}
          - {labels: '{alertname="LockstepBrokerLags"}', value: 1}
          - {labels: '{alertname="LockstepLogNearlyFull"}', value: 1}
          - {labels: '{alertname="LockstepThrottled"}', value: 1}
          - {labels: '{alertname="LockstepLeadersFlap"}', value: 1}
          - {labels: '{alertname="LockstepDiskSlow"}', value: 1}
          - {labels: '{alertname="LockstepDiskStalls"}', value: 1}
          - {labels: '{alertname="LockstepNodeKeepsFailing"}', value: 1}
          - {labels: '{alertname="LockstepCopyStandsStill"}', value: 1}
          - {labels: '{alertname="LockstepScrubFoundDamage"}', value: 1}
          - {labels: '{alertname="LockstepScrubOverdue"}', value: 1}
          - {labels: '{alertname="LockstepBrokerFlushFails"}', value: 1}
          - {labels: '{alertname="LockstepClockOff"}', value: 1}
          - {labels: '{alertname="LockstepDiskFillsSoon"}', value: 1}
          - {labels: '{alertname="LockstepDiskLow"}', value: 1}
          - {labels: '{alertname="LockstepBackupLate"}', value: 1}
          - {labels: '{alertname="LockstepBackupUnproven"}', value: 1}
          - {labels: '{alertname="LockstepBackupDamaged"}', value: 1}
          - {labels: '{alertname="LockstepCertificateExpires"}', value: 1}
  - interval: 15s
    name: one transaction stays open, and others follow each other every ten minutes
    input_series:
      - {series: 'lockstep_transaction_oldest_open_seconds{instance="a",group="0"}', values: '1+15x160'}
      - {series: 'lockstep_transaction_oldest_open_seconds{instance="a",group="1"}', values: '90+15x40 90+15x40 90+15x40 90+15x40'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"}) or vector(0)', eval_time: 19m, exp_samples: [{labels: '{}', value: 0}]}
      - expr: 'count by (alertname, group) (ALERTS{alertstate="firing"})'
        eval_time: 39m
        exp_samples:
          - {labels: '{alertname="LockstepStableOffsetStuck",group="0"}', value: 1}
  - interval: 15s
    name: a node restarts within two minutes, and later a broker is refilled for ten
    input_series:
      - {series: 'lockstep_partitions_under_replicated{instance="a"}', values: '12x8 0x30 12x40 0x10'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"}) or vector(0)', eval_time: 2m, exp_samples: [{labels: '{}', value: 0}]}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 16m, exp_samples: [{labels: '{alertname="LockstepUnderReplicated"}', value: 1}]}
      - {expr: 'count(ALERTS) or vector(0)', eval_time: 22m, exp_samples: [{labels: '{}', value: 0}]}
  - interval: 15s
    name: beside a witness a broker is away for 24 minutes, and is excused at the limit
    input_series:
      - {series: 'lockstep_log_wait_seconds_left{instance="a"}', values: '1440-15x96 0x7 -1x40'}
      - {series: 'lockstep_log_wait_seconds_left{instance="w"}', values: '-1x145'}
      - {series: 'lockstep_one_copy{instance="a"}', values: '0x104 1x40'}
      - {series: 'lockstep_one_copy{instance="w"}', values: '0x104 1x40'}
    promql_expr_test:
      - {expr: 'count(ALERTS) or vector(0)', eval_time: 8m, exp_samples: [{labels: '{}', value: 0}]}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 11m, exp_samples: [{labels: '{alertname="LockstepLogLimitNear"}', value: 1}]}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 25m, exp_samples: [{labels: '{alertname="LockstepLogLimitNear"}', value: 1}]}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 30m, exp_samples: [{labels: '{alertname="LockstepOneCopy"}', value: 1}]}
  - interval: 15s
    name: a record reaches its delivery limit after five minutes
    input_series:
      - {series: 'lockstep_share_dropped_records_total{instance="a",reason="delivery_limit"}', values: '0x20 1x80'}
    promql_expr_test:
      - {expr: 'count(ALERTS) or vector(0)', eval_time: 4m, exp_samples: [{labels: '{}', value: 0}]}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 7m, exp_samples: [{labels: '{alertname="LockstepShareRecordsDropped"}', value: 1}]}
      - {expr: 'count(ALERTS) or vector(0)', eval_time: 20m, exp_samples: [{labels: '{}', value: 0}]}
  - interval: 15s
    name: lookups fail for ten minutes on one node, and briefly on another
    input_series:
      - {series: 'lockstep_failing_lookups{instance="a",of="peers"}', values: '2x40 0x20'}
      - {series: 'lockstep_failing_lookups{instance="a",of="broker"}', values: '1x40 0x20'}
      - {series: 'lockstep_failing_lookups{instance="b",of="peers"}', values: '0x20 1x8 0x31'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"}) or vector(0)', eval_time: 4m, exp_samples: [{labels: '{}', value: 0}]}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 7m, exp_samples: [{labels: '{alertname="LockstepLookupsFail"}', value: 1}]}
      - {expr: 'count(ALERTS) or vector(0)', eval_time: 12m, exp_samples: [{labels: '{}', value: 0}]}
  - interval: 15s
    name: the state passes half of its memory limit after five minutes
    input_series:
      - {series: 'lockstep_state_memory_bytes{instance="a"}', values: '49x20 51x20'}
      - {series: 'lockstep_state_memory_limit_bytes{instance="a"}', values: '100x41'}
    promql_expr_test:
      - {expr: 'count(ALERTS) or vector(0)', eval_time: 4m, exp_samples: [{labels: '{}', value: 0}]}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 8m, exp_samples: [{labels: '{alertname="LockstepStateMemoryHigh"}', value: 1}]}
  - interval: 15s
    name: the dead letters of one share group are stuck on two nodes, and those of another only briefly
    input_series:
      - {series: 'lockstep_share_dead_letters_stuck{instance="a",share_group="workers"}', values: '0x8 2x20 0x12'}
      - {series: 'lockstep_share_dead_letters_stuck{instance="b",share_group="workers"}', values: '0x8 5x20 0x12'}
      - {series: 'lockstep_share_dead_letters_stuck{instance="a",share_group="others"}', values: '0x18 1x2 0x20'}
    promql_expr_test:
      - {expr: 'count(ALERTS) or vector(0)', eval_time: 1m, exp_samples: [{labels: '{}', value: 0}]}
      - expr: 'count by (alertname, share_group) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="LockstepDeadLettersStuck",share_group="workers"}', value: 1}
      - {expr: 'count(ALERTS) or vector(0)', eval_time: 10m, exp_samples: [{labels: '{}', value: 0}]}
