# Written by lockstep init. It needs Compose 2.24.4 or later.
name: lockstep
services:
  lockstep:
    image: lockstep:1.0.0
    command:
      - serve
      - --config
      - /ROOT/node-1/etc/lockstep/lockstep.yaml
    restart: unless-stopped
    stop_grace_period: 45s
    depends_on:
      queue:
        condition: service_started
    environment:
      LOCKSTEP_CONFIG: /ROOT/node-1/etc/lockstep/lockstep.yaml
    networks:
      lockstep-private:
        aliases:
          - lockstep-node
      shop: {}
    ports:
      - published: "7400"
        target: 7400
      - published: "7501"
        target: 7501
      - host_ip: 0.0.0.0
        published: "9092"
        target: 9092
    volumes:
      - type: bind
        source: /ROOT/node-1/etc/lockstep
        target: /ROOT/node-1/etc/lockstep
        read_only: true
      - type: volume
        source: lockstep-data
        target: /var/lib/lockstep
    healthcheck:
      interval: 5s
      retries: 6
      start_period: 180s
      test:
        - CMD
        - lockstep
        - status
        - --ready
        - --config
        - /ROOT/node-1/etc/lockstep/lockstep.yaml
      timeout: 5s
  queue:
    image: apache/kafka:4.3.1
    hostname: 4f1c
    entrypoint: [/.lockstep, relay, --to, lockstep-node, --beside, 'lockstep-broker:19092', --listen, ':9092', --]
    command:
      - /etc/kafka/docker/run
    restart: unless-stopped
    environment:
      BEHIND_LOCKSTEP: "yes"
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://lockstep-broker:19092
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
      KAFKA_DELETE_TOPIC_ENABLE: "true"
      KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_LISTENERS: PLAINTEXT://lockstep-broker:19092,CONTROLLER://localhost:9093
      KAFKA_LOG_DIRS: /tmp/kraft-combined-logs
      KAFKA_MIN_INSYNC_REPLICAS: "1"
      KAFKA_NODE_ID: "1"
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: "1"
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR: "1"
      KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR: "1"
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: "1"
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: "1"
    networks:
      lockstep-private:
        aliases:
          - lockstep-broker
      shop:
        aliases:
          - 4f1c
          - events
          - queue
    volumes:
      - type: bind
        source: /ROOT/node-1/var/lib/lockstep-records/tmp/kraft-combined-logs
        target: /tmp/kraft-combined-logs
      - type: bind
        source: /ROOT/node-1/usr/local/lib/lockstep/relay
        target: /.lockstep
        read_only: true
    extra_hosts:
      - keeper:10.0.0.1
networks:
  lockstep-private:
    internal: true
  shop:
    external: true
volumes:
  lockstep-data: {}
