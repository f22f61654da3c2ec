# Written by lockstep init. It needs Compose 2.24.4 or later.
name: lockstep
services:
  lockstep:
    image: lockstep:1.0.0
    command:
      - serve
      - --config
      - /ROOT/node-2/etc/lockstep/lockstep.yaml
    restart: unless-stopped
    stop_grace_period: 45s
    depends_on:
      lockstep-broker:
        condition: service_started
    environment:
      LOCKSTEP_CONFIG: /ROOT/node-2/etc/lockstep/lockstep.yaml
    networks:
      default:
        aliases:
          - queue
          - shop-queue
      lockstep-private: {}
    ports:
      - published: "7400"
        target: 7400
      - published: "7501"
        target: 7501
      - host_ip: 0.0.0.0
        published: "29092"
        target: 29092
      - published: "9092"
        target: 9092
    volumes:
      - type: bind
        source: /ROOT/node-2/etc/lockstep
        target: /ROOT/node-2/etc/lockstep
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
        - /ROOT/node-2/etc/lockstep/lockstep.yaml
      timeout: 5s
  lockstep-broker:
    image: apache/kafka:4.3.1
    restart: unless-stopped
    stop_grace_period: 2m
    environment:
      BEHIND_LOCKSTEP: "yes"
      CLUSTER_ID: A7pevnMqbV4P3hSU7yYXAw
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
    networks:
      - lockstep-private
    volumes:
      - type: volume
        source: kafka-data
        target: /var/lib/kafka/data
networks:
  lockstep-private: {}
volumes:
  kafka-data: {}
  lockstep-data: {}
