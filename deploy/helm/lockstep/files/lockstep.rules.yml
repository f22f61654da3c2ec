# Alerts for lockstep nodes. Scrape each node's admin port at /metrics under the
# job name lockstep. docs/operating/monitoring.md, "Alerts", says what to do about each.
# promtool test rules lockstep.rules_test.yml checks this file.
groups:
  - name: lockstep
    rules:
      - alert: LockstepNotScraped
        expr: up{job="lockstep"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "lockstep at {{ $labels.instance }} does not respond"
          description: "Its process is gone, or its admin port cannot be reached. Start it, or check its log."
      - alert: LockstepNodeAway
        expr: max by (node) (lockstep_node_alive) == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.node }} is unreachable from all nodes"
          description: "The cluster survives as long as a majority is left. Start the node; if its disk is lost, run lockstep members replace {{ $labels.node }}."
      - alert: LockstepBrokerDown
        expr: lockstep_broker_up == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "the broker of {{ $labels.instance }} does not respond"
          description: "The node has handed over its leaderships. Start the broker: it catches up automatically."
      - alert: LockstepBrokerLacksAuthorizer
        expr: lockstep_broker_lacks_authorizer == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "the broker of {{ $labels.instance }} lacks the authorizer"
          description: "Its node serves no client or, if the cluster requires no authorizer, lets clients do everything. Give every broker the same authorizer.class.name."
      - alert: LockstepGroupWithoutLeader
        expr: max by (group) (lockstep_group_leader) == 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "Raft group {{ $labels.group }} has no leader"
          description: "Nothing is acknowledged in its partitions. A majority of the nodes must run and reach each other: see lockstep status."
      - alert: LockstepPartitionsUnavailable
        expr: max(lockstep_partitions_not_ready) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions cannot be used"
          description: "They have no leader whose broker holds everything committed. lockstep status names the reason."
      - alert: LockstepUnderReplicated
        expr: max(lockstep_partitions_under_replicated) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions are under-replicated"
          description: "A broker is down, behind, or being filled. lockstep status names it, and says how many failures the cluster still tolerates. Stop no other node until that has ended."
      - alert: LockstepDiverged
        expr: lockstep_state_diverged == 1 or increase(lockstep_state_divergences_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "the state of Raft group {{ $labels.group }} on {{ $labels.instance }} differs from another node's, or did in the last hour"
          description: "Nodes have applied different entries. Keep every disk. lockstep status says whether a majority repairs it, or you must decide."
      - alert: LockstepQuarantine
        expr: lockstep_partitions_quarantined > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} quarantines {{ $value }} partitions of Raft group {{ $labels.group }}"
          description: "Their replica on that broker is not what was committed. With recovery.rebuild: auto they are rebuilt automatically; if one waits for you, lockstep status names the command."
      - alert: LockstepUnreplicatedRecords
        expr: lockstep_unreplicated_records > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} records that the cluster lacks"
          description: "They are saved in its data_dir, or still on its broker. lockstep status names the topics and the next step."
      - alert: LockstepBrokerLags
        expr: lockstep_broker_lag_seconds > 30 or lockstep_broker_lag_entries > 10000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "the broker of {{ $labels.instance }} is behind in Raft group {{ $labels.group }}"
          description: "By more than 30 s, or by 10,000 entries, which the node itself may not have received yet. It is catching up, or too slow: check its disk and its log."
      - alert: LockstepLogNearlyFull
        expr: lockstep_raft_log_held_bytes / lockstep_raft_log_limit_bytes > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is at 80% of raft.log_limit_bytes"
          description: "The entries are not yet durable on its broker: it is down, slow, or its disk does not flush. At the limit producers are slowed."
      - alert: LockstepThrottled
        expr: lockstep_raft_groups_throttled > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has a full log in {{ $value }} Raft groups"
          description: "Its log is at raft.log_limit_bytes. Producers wait if it leads, or if there is no majority without it. Bring its broker back, or the nodes that are away."
      - alert: LockstepLogLimitNear
        expr: min(lockstep_log_wait_seconds_left >= 0) < 15 * 60
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "producers wait in {{ $value | humanizeDuration }}: the Raft logs keep what a broker lacks"
          description: "With a witness no log is trimmed until both brokers have it. lockstep status names the node. Bring its broker back, or go on with one copy: lockstep members excuse NODE."
      - alert: LockstepOneCopy
        expr: max(lockstep_one_copy) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "acknowledged records are on one broker only"
          description: "The other brokers are being filled, quarantined, excused or missing. lockstep status names the reason. Leave the complete broker alone until that has ended."
      - alert: LockstepLeadersFlap
        expr: max by (group) (changes(lockstep_raft_term[10m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "Raft group {{ $labels.group }} changed its term {{ $value }} times in ten minutes"
          description: "Nodes lose contact or are paused: check the network, the CPU, and the leader changes on the status page."
      - alert: LockstepDiskSlow
        expr: lockstep_disk_sync_seconds >= 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "a write to the data_dir of {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
          description: "Producers wait that long whenever the majority needs this node. Find out what else uses the disk, or give the node a faster one as in docs/operating/move-data-dir.md. Do not move the files of a witness: replace it."
      - alert: LockstepDiskStalls
        expr: lockstep_disk_stall_seconds > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "writes to the data_dir of {{ $labels.instance }} keep stalling, for up to {{ $value | humanizeDuration }}"
          description: "Check that disk, the kernel's log, and what else uses the disk, such as snapshots or backups."
      - alert: LockstepNodeKeepsFailing
        expr: max by (node) (lockstep_node_leadership_losses) >= 3 and max by (node) (lockstep_node_backoff_seconds) > 0
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.node }} has lost leadership {{ $value }} times without a plan"
          description: "It gets none back for a growing time. Check its machine, network and broker; the status page has the reasons for the last changes."
      - alert: LockstepCopyStandsStill
        expr: lockstep_copy_partitions > 0 and increase(lockstep_copy_received_bytes_total[5m]) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} partitions to copy, and receives no data"
          description: "No peer has a complete replica that can be reached: see lockstep status of the peers."
      - alert: LockstepScrubFoundDamage
        expr: increase(lockstep_scrub_findings_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "the scrub found damage on the broker of {{ $labels.instance }}"
          description: "A replica differs from what was committed. It is quarantined; check that machine's disk and memory."
      - alert: LockstepScrubOverdue
        expr: lockstep_scrub_overdue == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the scrub of {{ $labels.instance }} is over a week late with a partition"
          description: "Damage there may go unnoticed. Raise recovery.scrub_bytes_per_second."
      - alert: LockstepBrokerFlushFails
        expr: increase(lockstep_broker_flush_errors_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "flushing the broker's log directories fails on {{ $labels.instance }}"
          description: "Check broker.log_dirs and that disk. Until it works, entries count as durable by age (broker.trust_after)."
      - alert: LockstepClockOff
        expr: abs(lockstep_clock_offset_seconds) > 30
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}"
          description: "Nothing is deleted by that clock, and the node leads only what no other can. Set the clock, and keep it synchronized with chrony or ntpd."
      - alert: LockstepShareRecordsDropped
        expr: increase(lockstep_share_dropped_records_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} dropped records that no share consumer had accepted or rejected ({{ $labels.reason }})"
          description: "The node's log names the share group. At the delivery limit, find out why consumers fail. If the records were deleted, add consumers or raise the retention."
      - alert: LockstepDeadLettersStuck
        expr: sum by (share_group) (lockstep_share_dead_letters_stuck) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} dead letters of share group {{ $labels.share_group }} cannot be written"
          description: "At share.partition.max.record.locks a partition delivers no new records to the group. lockstep status names the cause and the next step."
      - alert: LockstepDiskFillsSoon
        expr: lockstep_disk_seconds_left > 0 < 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "a disk of {{ $labels.instance }} reaches its reserve in {{ $value | humanizeDuration }}"
          description: "Producers are refused then. lockstep status names the largest topics: lower a retention, or add space."
      - alert: LockstepDiskLow
        expr: lockstep_disk_low == 1
        labels: {severity: critical}
        annotations:
          summary: "a disk of {{ $labels.instance }} has reached disk.reserve"
          description: "Producers are refused while half of the brokers have. Delete a topic, lower a retention, or add space."
      # Raise the limit if backup.interval is longer than a few minutes.
      - alert: LockstepBackupLate
        expr: lockstep_backup_age_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has seen no complete point of the backup for {{ $value | humanizeDuration }}"
          description: "What was written since cannot be restored. lockstep status names the reason."
      # It is read back once a day, and that may take another. A first full copy has nothing to read yet.
      - alert: LockstepBackupUnproven
        expr: lockstep_backup_proven_age_seconds > 48 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not seen the backup read back for {{ $value | humanizeDuration }}"
          description: "It is not known whether the newest point can be restored. See lockstep status, and run lockstep backup verify."
      - alert: LockstepBackupDamaged
        expr: lockstep_backup_damaged_generations > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} knows of a generation of the backup with a lost or damaged object"
          description: "A new full copy replaces it, but earlier points have gaps. lockstep status names the object: find out who changed it."
      - alert: LockstepStateMemoryHigh
        expr: lockstep_state_memory_bytes / lockstep_state_memory_limit_bytes >= 0.5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the replicated state on {{ $labels.instance }} takes {{ $value | humanizePercentage }} of its memory limit"
          description: "At the limit, new producers or consumer groups are refused. lockstep status names the parts. Raise limits.memory_budget on all nodes."
      - alert: LockstepLookupsFail
        expr: max without (of) (lockstep_failing_lookups) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot look up its peers or its broker"
          description: "It dials their last addresses, which it forgets at a restart. Repair DNS. lockstep status shows the names."
      - alert: LockstepCertificateExpires
        expr: lockstep_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the certificate of {{ $labels.certificate }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "After that, open connections continue and new ones fail. lockstep status says how to renew it."
      # The age falls whenever the oldest transaction ends. Kafka's longest timeout is 15 minutes by default.
      - alert: LockstepStableOffsetStuck
        expr: lockstep_transaction_oldest_open_seconds > 0 and resets(lockstep_transaction_oldest_open_seconds[2m]) == 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "a transaction in Raft group {{ $labels.group }} has been open for {{ $value | humanizeDuration }}"
          description: "Consumers with read_committed wait for it. lockstep status names one that cannot end; kafka-transactions.sh list shows the others."
