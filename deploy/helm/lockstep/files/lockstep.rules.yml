# Alerts for lockstep nodes. Scrape each node's admin port at /metrics under the
# job name lockstep. The annotation runbook names a page of the manual, which every node
# serves at /docs/. make docs writes docs/reference/alerts.md from this file.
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
          description: "Prometheus cannot scrape the node: its process has stopped, or its admin port is unreachable. Start the node, or check its log."
          runbook: docs/operating/troubleshooting.md#a-node-or-a-machine-is-down
      - alert: LockstepNodeAway
        expr: max by (node) (lockstep_node_alive) == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.node }} is unreachable from all nodes"
          description: "No node can reach this node. The cluster keeps working while a majority is left. Start the node. If its disk is lost, run `lockstep members replace {{ $labels.node }}`."
          runbook: docs/operating/lost-machine.md
      - alert: LockstepBrokerDown
        expr: lockstep_broker_up == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "the broker of {{ $labels.instance }} does not respond"
          description: "The node cannot reach its broker, and has transferred its leaderships. Start the broker: it catches up automatically."
          runbook: docs/operating/troubleshooting.md#a-broker-is-down-or-slow
      - alert: LockstepBrokerLacksAuthorizer
        expr: lockstep_broker_lacks_authorizer == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "the broker of {{ $labels.instance }} has no authorizer"
          description: "This broker has no authorizer. If the cluster requires one, the node serves no clients. Otherwise the node lets clients do everything. Give every broker the same authorizer.class.name."
          runbook: docs/operating/security.md#the-authorizer
      - alert: LockstepGroupWithoutLeader
        expr: max by (group) (lockstep_group_leader) == 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "Raft group {{ $labels.group }} has no leader"
          description: "The Raft group has no leader, so its partitions accept no writes. A majority of the nodes must run and reach each other. `lockstep status` shows which nodes are down."
          runbook: docs/operating/lost-majority.md
      - alert: LockstepPartitionsUnavailable
        expr: max(lockstep_partitions_not_ready) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions cannot be used"
          description: "Some partitions have no leader whose broker holds all committed records. `lockstep status` names the reason."
          runbook: docs/operating/status.md#are-clients-served
      - alert: LockstepUnderReplicated
        expr: max(lockstep_partitions_under_replicated) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions are under-replicated"
          description: "A broker is down, is behind, or is copying partitions. `lockstep status` names it, and says how many failures the cluster still tolerates. Do not stop another node until the broker has caught up."
          runbook: docs/operating/monitoring.md#complete-replicas
      - alert: LockstepDiverged
        expr: lockstep_state_diverged == 1 or increase(lockstep_state_divergences_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "the state of Raft group {{ $labels.group }} on {{ $labels.instance }} differs from another node's, or did in the last hour"
          description: "Nodes have applied different Raft entries. Keep every disk. `lockstep status` says whether the majority repairs the difference, or whether you must decide."
          runbook: docs/operating/quarantine.md#diverged-nodes
      - alert: LockstepQuarantine
        expr: lockstep_partitions_quarantined > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} quarantines {{ $value }} partitions of Raft group {{ $labels.group }}"
          description: "The node has stopped serving replicas that differ from what was committed. If recovery.rebuild is auto, it rebuilds them automatically. If a rebuild needs your decision, `lockstep status` names the command."
          runbook: docs/operating/quarantine.md
      - alert: LockstepUnreplicatedRecords
        expr: lockstep_unreplicated_records > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} records that are not replicated"
          description: "Only this machine has these records, in its data_dir or on its broker. Produce them to the cluster or discard them. `lockstep status` names the topics and the next step."
          runbook: docs/operating/saved-records.md
      - alert: LockstepBrokerLags
        expr: lockstep_broker_lag_seconds > 30 or lockstep_broker_lag_entries > 10000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "the broker of {{ $labels.instance }} is behind in Raft group {{ $labels.group }}"
          description: "The broker is behind by more than 30 s or 10,000 Raft entries. Wait if it is catching up. Otherwise check its disk, its network and its log."
          runbook: docs/operating/troubleshooting.md#a-broker-is-down-or-slow
      - alert: LockstepLogNearlyFull
        expr: lockstep_raft_log_held_bytes / lockstep_raft_log_limit_bytes > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is at 80% of raft.log_limit_bytes"
          description: "The Raft log is growing, because the broker is down, is slow, or does not flush. At the limit, producers are slowed. Start the broker, or free space on its disk."
          runbook: docs/operating/troubleshooting.md#a-broker-is-down-or-slow
      - alert: LockstepThrottled
        expr: lockstep_raft_groups_throttled > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has a full log in {{ $value }} Raft groups"
          description: "The node's Raft log is at raft.log_limit_bytes. Producers wait if this node leads, or if there is no majority without it. Start its broker and any nodes that are down, or move leadership with `lockstep transfer`."
          runbook: docs/operating/troubleshooting.md#a-broker-is-down-or-slow
      - alert: LockstepLogLimitNear
        expr: min(lockstep_log_wait_seconds_left >= 0) < 15 * 60
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "producers must wait in {{ $value | humanizeDuration }}, because a broker is behind and the Raft logs are filling"
          description: "With a witness, the Raft logs keep each entry until both brokers have it, and they will be full within 15 minutes. `lockstep status` names the node that is behind. Bring its broker back, or continue with one copy by running `lockstep members excuse NODE`."
          runbook: docs/start/witness.md#at-the-limit
      - alert: LockstepOneCopy
        expr: max(lockstep_one_copy) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "acknowledged records are on one broker only"
          description: "Only one broker has all acknowledged records. The others are copying, quarantined, excused or missing. `lockstep status` names the reason. Do not touch the complete broker until the alert ends."
          runbook: docs/operating/monitoring.md#complete-replicas
      - alert: LockstepLeadersFlap
        expr: max by (group) (changes(lockstep_raft_term[10m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "Raft group {{ $labels.group }} changed its term {{ $value }} times in ten minutes"
          description: "A Raft group has had more than five elections in ten minutes, because nodes lose contact or are paused. Check the network and the CPU. The status page shows the reason for each leader change."
          runbook: docs/operating/troubleshooting.md
      - alert: LockstepDiskSlow
        expr: lockstep_disk_sync_seconds >= 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "a write to the data_dir of {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
          description: "Writes to data_dir take 100 ms or more, and producers wait that long whenever the majority needs this node. Find out what else uses the disk, or move data_dir to a faster disk. Do not move the files of a witness: replace the witness instead."
          runbook: docs/operating/move-data-dir.md
      - alert: LockstepDiskStalls
        expr: lockstep_disk_stall_seconds > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "writes to the data_dir of {{ $labels.instance }} keep stalling, for up to {{ $value | humanizeDuration }}"
          description: "Writes to data_dir keep stalling. Check the disk, the kernel's log, and what else uses the disk, such as snapshots or backups."
          runbook: docs/operating/troubleshooting.md#a-disk-is-slow-or-a-node-keeps-failing
      - alert: LockstepNodeKeepsFailing
        expr: max by (node) (lockstep_node_leadership_losses) >= 3 and max by (node) (lockstep_node_backoff_seconds) > 0
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.node }} has lost leadership {{ $value }} times because of failures"
          description: "The node keeps losing leadership, so it must wait longer each time before it leads again. Check its machine, network and broker. The status page shows the reason for each leader change."
          runbook: docs/operating/troubleshooting.md#a-disk-is-slow-or-a-node-keeps-failing
      - alert: LockstepCopyStandsStill
        expr: lockstep_copy_partitions > 0 and increase(lockstep_copy_received_bytes_total[5m]) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} partitions to copy, and receives no data"
          description: "The node must copy partitions, but cannot reach a peer with a complete replica. Run `lockstep status` on the peers."
          runbook: docs/operating/troubleshooting.md
      - alert: LockstepScrubFoundDamage
        expr: increase(lockstep_scrub_findings_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "the scrub found damage on the broker of {{ $labels.instance }}"
          description: "The background check found a replica that differs from what was committed, and has quarantined it. Check the machine's disk and memory."
          runbook: docs/operating/quarantine.md
      - alert: LockstepScrubOverdue
        expr: lockstep_scrub_overdue == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the scrub of {{ $labels.instance }} is over a week late with a partition"
          description: "The background check of replicas is over a week late, so damage may go unnoticed. Raise recovery.scrub_bytes_per_second."
          runbook: docs/operating/sizing.md#how-long-repairs-take
      - alert: LockstepBrokerFlushFails
        expr: increase(lockstep_broker_flush_errors_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "flushing the broker's log directories fails on {{ $labels.instance }}"
          description: "The node cannot flush its broker's log directories. Until it can, it assumes that records are on disk after broker.trust_after. Check broker.log_dirs and the broker's disk."
          runbook: docs/operating/sizing.md#size-of-the-raft-log
      - alert: LockstepClockOff
        expr: abs(lockstep_clock_offset_seconds) > 30
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}"
          description: "The machine's clock differs from the majority's by more than 30 s. Nothing is deleted by this clock, and the node leads only if no other node can. Set the clock, and keep it synchronized with chrony or ntpd."
          runbook: docs/operating/retention.md#clocks
      - alert: LockstepShareRecordsDropped
        expr: increase(lockstep_share_dropped_records_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} dropped records that no share consumer had accepted or rejected ({{ $labels.reason }})"
          description: "A share group has skipped records, and the node's log names the group. If the records reached the delivery limit, find out why the consumers fail. If they were deleted, add consumers or raise the retention."
          runbook: docs/applications/queues.md#operate-them
      - alert: LockstepDeadLettersStuck
        expr: sum by (share_group) (lockstep_share_dead_letters_stuck) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} dead letters {{ with $labels.share_group }}of share group {{ . }} {{ end }}cannot be written"
          description: "A share group's dead letters cannot be written. Once share.partition.max.record.locks of them wait in a partition, the group gets no new records from it. `lockstep status` names the cause and the next step."
          runbook: docs/applications/queues.md#when-dead-letters-are-stuck
      - alert: LockstepDiskFillsSoon
        expr: lockstep_disk_seconds_left > 0 < 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "a disk of {{ $labels.instance }} reaches its reserve in {{ $value | humanizeDuration }}"
          description: "A disk will reach disk.reserve within a day, and producers may then be refused. Lower a topic's retention, or add space. `lockstep status` names the largest topics."
          runbook: docs/operating/full-disk.md
      - alert: LockstepDiskLow
        expr: lockstep_disk_low == 1
        labels: {severity: critical}
        annotations:
          summary: "a disk of {{ $labels.instance }} has reached disk.reserve"
          description: "A disk has reached disk.reserve. Producers are refused while half of the brokers are this full. Delete a topic, lower a topic's retention, or add space now."
          runbook: docs/operating/full-disk.md
      - alert: LockstepBackupLate
        expr: lockstep_backup_age_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has seen no complete restore point for {{ $value | humanizeDuration }}"
          description: "The last complete restore point is over five minutes old, and newer records cannot be restored. `lockstep status` names the reason. If your backup.interval is longer than a few minutes, raise this alert's threshold."
          runbook: docs/operating/backup.md#when-something-fails
      # It is read back once a day, and that may take another. A first full copy has nothing to read yet.
      - alert: LockstepBackupUnproven
        expr: lockstep_backup_proven_age_seconds > 48 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not seen the backup read back for {{ $value | humanizeDuration }}"
          description: "The backup has not been read back for two days, so it is unknown whether the newest restore point works. Check `lockstep status`, and run `lockstep backup verify`."
          runbook: docs/operating/backup.md#how-it-checks-itself
      - alert: LockstepBackupDamaged
        expr: lockstep_backup_damaged_generations > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} knows of a generation of the backup with a lost or damaged object"
          description: "An object of the backup is lost or damaged. A new full copy replaces it, but earlier restore points have gaps. `lockstep status` names the object: find out who changed it."
          runbook: docs/operating/backup.md#how-it-checks-itself
      - alert: LockstepStateMemoryHigh
        expr: lockstep_state_memory_bytes / lockstep_state_memory_limit_bytes >= 0.5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the replicated state on {{ $labels.instance }} takes {{ $value | humanizePercentage }} of its memory limit"
          description: "The replicated state takes half of its memory limit or more. At the limit, new producers or consumer groups are refused. Raise limits.memory_budget on all nodes, or reduce the parts that `lockstep status` names."
          runbook: docs/reference/limits.md#replicated-state
      - alert: LockstepLookupsFail
        expr: max without (of) (lockstep_failing_lookups) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot look up its peers or its broker"
          description: "DNS lookups fail, so the node uses the last addresses that it knew. A restart would lose them: repair DNS before you restart any node. `lockstep status` shows the names."
          runbook: docs/operating/troubleshooting.md#dns-fails
      - alert: LockstepCertificateExpires
        expr: lockstep_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the certificate of {{ $labels.certificate }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "A certificate expires in less than 30 days. After it expires, open connections continue and new ones fail. `lockstep status` says how to renew it."
          runbook: docs/operating/certificates.md#certificates-expire
      # The age falls whenever the oldest transaction ends. Kafka's longest timeout is 15 minutes by default.
      - alert: LockstepStableOffsetStuck
        expr: lockstep_transaction_oldest_open_seconds > 0 and resets(lockstep_transaction_oldest_open_seconds[2m]) == 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "a transaction in Raft group {{ $labels.group }} has been open for {{ $value | humanizeDuration }}"
          description: "A transaction has been open for 20 minutes, and consumers with read_committed wait for it. `lockstep status` names a transaction that cannot end, and `kafka-transactions.sh list` shows the others."
          runbook: docs/applications/transactions.md#a-consumer-waits
