
--- # lockstep exchange
# The new broker. The old one's volumes are untouched: without this document it is back.
services:
  queue:
    build: !reset null
    command:
      - /etc/kafka/docker/run
    configs: !reset null
    depends_on: !reset null
    entrypoint:
      - /.lockstep
      - relay
      - --to
      - lockstep-node
      - --beside
      - lockstep-broker:39092
      - --listen
      - :29092
      - --listen
      - :9092
      - --
    env_file: !reset null
    environment: !override
      BEHIND_LOCKSTEP: "yes"
      CLUSTER_ID: eZfr81XVtPh348HA_2-7GA
      KAFKA_ADVERTISED_LISTENERS: plaintext://lockstep-broker:39092
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@127.0.0.1:9093
      KAFKA_DELETE_TOPIC_ENABLE: "true"
      KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_LISTENERS: PLAINTEXT://lockstep-broker:39092,CONTROLLER://127.0.0.1:9093
      KAFKA_LOG_DIRS: /var/lib/kafka/data
      KAFKA_MIN_INSYNC_REPLICAS: "1"
      KAFKA_NODE_ID: "1"
      KAFKA_NUM_PARTITIONS: "6"
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: "1"
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: "1"
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: "1"
    healthcheck: !override
      interval: 5s
      start_period: 180s
      test:
        - CMD
        - bash
        - -c
        - exec 3<>/dev/tcp/lockstep-broker/39092
    image: apache/kafka:4.3.1
    links: !reset null
    platform: !reset null
    pull_policy: !reset null
    read_only: !reset null
    secrets: !reset null
    stop_grace_period: 2m
    user: !reset null
    volumes: !override
      - type: volume
        source: lockstep-kafka-data
        target: /var/lib/kafka/data
      - type: bind
        source: /ROOT/node-1/usr/local/lib/lockstep/relay
        target: /.lockstep
        read_only: true
    volumes_from: !reset null
    working_dir: !reset null
volumes:
  lockstep-kafka-data: {}
