# The topics of TestAnsibleComesToRest, as the owner of a single broker declares them.
- hosts: localhost
  connection: local
  gather_facts: false
  tasks:
    - kafka_topics:
        bootstrap_servers: "{{ servers }}"
        api_version: 4.0.0
        topics:
          - name: plain
            partitions: 6
            replica_factor: "{{ factor }}"
          - name: large
            partitions: 1
            replica_factor: "{{ factor }}"
            options:
              max.message.bytes: 26214400
              min.insync.replicas: 2
          - name: tuned
            partitions: 2
            replica_factor: "{{ factor }}"
            options:
              cleanup.policy: compact,delete
              compression.type: zstd
              max.message.bytes: 52428800
              message.timestamp.type: LogAppendTime
              min.cleanable.dirty.ratio: "1.0E-4"
              retention.ms: -1
              segment.bytes: 1048576
              segment.jitter.ms: 1000
              unclean.leader.election.enable: "true"
