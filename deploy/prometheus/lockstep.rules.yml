# Alerts for lockstep nodes. Scrape each node's admin port at /metrics under the
# job name lockstep. docs/operations.md, "Alerts", says what to do about each.
# promtool test rules lockstep.rules_test.yml checks this file.
groups:
  - name: lockstep
    rules:
      - alert: LockstepNotScraped
        expr: up{job="lockstep"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "lockstep at {{ $labels.instance }} does not answer"
          description: "Its process is gone, or its admin port cannot be reached. Start it, or look at its log."
      - alert: LockstepNodeAway
        expr: max by (node) (lockstep_node_alive) == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.node }} is heard of by nobody"
          description: "The cluster survives as long as a majority is left. Start the node; if its disk is lost: lockstep members replace {{ $labels.node }}."
      - alert: LockstepBrokerDown
        expr: lockstep_broker_up == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "the broker of {{ $labels.instance }} does not answer"
          description: "The node has handed its leaders over. Start the broker: it is brought up to date by itself."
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
      - alert: LockstepQuarantine
        expr: lockstep_partitions_quarantined > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} quarantines {{ $value }} partitions of group {{ $labels.group }}"
          description: "Their copy on that broker is not what was committed. With recovery.rebuild: auto they are made anew; else lockstep rebuild."
      - alert: LockstepBrokerLags
        expr: lockstep_broker_lag_seconds > 30 or lockstep_broker_lag_entries > 10000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "the broker of {{ $labels.instance }} is behind in group {{ $labels.group }}"
          description: "By more than 30 s, or by 10,000 entries, of which the node itself may not have heard yet. It is catching up, or too slow: look at its disk and its log."
      - alert: LockstepLogNearlyFull
        expr: lockstep_raft_log_held_bytes / lockstep_raft_log_limit_bytes > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} holds four fifths of the log it may hold"
          description: "Its broker is not trusted with the entries yet: it is down, slow, or its disk does not flush. At the limit producers are slowed."
      - alert: LockstepThrottled
        expr: lockstep_raft_groups_throttled > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} lets nothing new into {{ $value }} groups"
          description: "Its log is at raft.log_limit_bytes. Bring its broker back, or hand the groups over: lockstep transfer."
      - alert: LockstepLeadersFlap
        expr: max by (group) (changes(lockstep_raft_term[10m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "group {{ $labels.group }} changed its term {{ $value }} times in ten minutes"
          description: "Nodes lose each other, or stand still: look at the network, at the CPU, and at the leader changes on the status page."
      - alert: LockstepCopyStandsStill
        expr: lockstep_copy_partitions > 0 and increase(lockstep_copy_received_bytes_total[5m]) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} partitions to copy, and nothing comes"
          description: "No peer has a complete copy that can be reached: see lockstep status of the peers."
      - alert: LockstepScrubFoundDamage
        expr: increase(lockstep_scrub_findings_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "the scrub found damage on the broker of {{ $labels.instance }}"
          description: "A copy differs from what was committed. It is quarantined; check that machine's disk and memory."
      - alert: LockstepBrokerFlushFails
        expr: increase(lockstep_broker_flush_errors_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "flushing the broker's log directories fails on {{ $labels.instance }}"
          description: "Check broker.log_dirs and that disk. Until it works, entries are trusted by age (broker.trust_after)."
      - alert: LockstepCertificateExpires
        expr: lockstep_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the certificate of {{ $labels.certificate }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Open connections outlive it, and every new one fails. lockstep status says how it is renewed."
