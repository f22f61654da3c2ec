# Three unmodified, unrelated Kafka brokers and the three nodes that make one
# replicated cluster of them. From the host it is at
# localhost:9092,localhost:9093,localhost:9094, the nodes' own HTTP servers at
# localhost:7501, 7502 and 7503:
#
#   docker compose up --build --detach --wait
#   curl localhost:7501/readyz
#
# Each broker shares a network with its node alone, so nothing can write to it
# past the node. The settings of the nodes are in configs/node1.yaml to
# node3.yaml. Other ports, clients on other machines and upgrades:
# docs/start/compose.md.

name: lockstep

# By default Docker keeps all that a container prints.
x-logging: &logging
  driver: json-file
  options: {max-size: 20m, max-file: "5"}

x-kafka: &kafka
  image: apache/kafka:4.3.1
  restart: unless-stopped
  logging: *logging
  # The image declares volumes here that nothing uses: each "down" would leave two.
  tmpfs: [/etc/kafka/secrets, /mnt/shared/config]
  healthcheck:
    test: [CMD, bash, -c, "exec 3<>/dev/tcp/127.0.0.1/9092"]
    interval: 5s
    timeout: 5s
    retries: 6
    start_period: 180s

# What a broker on its own needs, and what keeps its node the only one to
# create topics. Setting any of these replaces the image's whole default file.
x-kafka-environment: &kafka-environment
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
  KAFKA_LOG_DIRS: /var/lib/kafka/data
  KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
  KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
  KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0

x-node: &node
  image: lockstep
  pull_policy: never # node-1 builds it
  restart: unless-stopped
  logging: *logging
  stop_grace_period: 45s # to hand over leadership first
  # A node creates files in its broker's volume, to fill new replicas faster:
  # docs/operating/segment-files.md.
  environment:
    LOCKSTEP_RECOVERY_WRITE_SEGMENTS: ${LOCKSTEP_RECOVERY_WRITE_SEGMENTS:-true}
    # The node keeps those files writable for the broker, which cannot name them while it does not start.
    LOCKSTEP_BROKER_LOG_DIRS: /var/lib/kafka/data
    # Two empty nodes start no second cluster while the third is away.
    LOCKSTEP_RAFT_BOOTSTRAP_QUORUM: all
  # Kafka's image lets this group write the log directory. In the node's it may write nothing.
  group_add: ["0"]
  # Whether clients can use this node. It stays healthy while another node is down,
  # and while its own broker is restarted: that takes less than these six checks.
  healthcheck:
    test: [CMD, lockstep, status, --ready, --config, /etc/lockstep/lockstep.yaml]
    interval: 5s
    timeout: 5s
    retries: 6
    start_period: 180s

services:
  kafka-1:
    <<: *kafka
    networks: [broker-1]
    volumes:
      - kafka-1:/var/lib/kafka/data
      - ./deploy/helm/lockstep/files/log4j2.yaml:/etc/kafka/docker/log4j2.yaml:ro
    environment:
      <<: *kafka-environment
      CLUSTER_ID: xOiI7idtnSAcAneQDZkIyg
      KAFKA_NODE_ID: 1
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-1:9092

  kafka-2:
    <<: *kafka
    networks: [broker-2]
    volumes:
      - kafka-2:/var/lib/kafka/data
      - ./deploy/helm/lockstep/files/log4j2.yaml:/etc/kafka/docker/log4j2.yaml:ro
    environment:
      <<: *kafka-environment
      CLUSTER_ID: 2B8FLgp4YnwmVwIAfneUSg
      KAFKA_NODE_ID: 2
      KAFKA_CONTROLLER_QUORUM_VOTERS: 2@kafka-2:9093
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-2:9092

  kafka-3:
    <<: *kafka
    networks: [broker-3]
    volumes:
      - kafka-3:/var/lib/kafka/data
      - ./deploy/helm/lockstep/files/log4j2.yaml:/etc/kafka/docker/log4j2.yaml:ro
    environment:
      <<: *kafka-environment
      CLUSTER_ID: ZA1YQQsWLK1tOwG0AQYJ4g
      KAFKA_NODE_ID: 3
      KAFKA_CONTROLLER_QUORUM_VOTERS: 3@kafka-3:9093
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-3:9092

  node-1:
    <<: *node
    build: . # once, for all three
    networks: [broker-1, nodes]
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:7501:7501"]
    volumes:
      - node-1:/var/lib/lockstep
      - ./configs/node1.yaml:/etc/lockstep/lockstep.yaml:ro
      - kafka-1:/var/lib/kafka/data

  node-2:
    <<: *node
    networks: [broker-2, nodes]
    ports: ["127.0.0.1:9093:9093", "127.0.0.1:7502:7501"]
    volumes:
      - node-2:/var/lib/lockstep
      - ./configs/node2.yaml:/etc/lockstep/lockstep.yaml:ro
      - kafka-2:/var/lib/kafka/data

  node-3:
    <<: *node
    networks: [broker-3, nodes]
    ports: ["127.0.0.1:9094:9094", "127.0.0.1:7503:7501"]
    volumes:
      - node-3:/var/lib/lockstep
      - ./configs/node3.yaml:/etc/lockstep/lockstep.yaml:ro
      - kafka-3:/var/lib/kafka/data

networks:
  nodes: {}
  broker-1: {internal: true}
  broker-2: {internal: true}
  broker-3: {internal: true}

volumes:
  kafka-1: {}
  kafka-2: {}
  kafka-3: {}
  node-1: {}
  node-2: {}
  node-3: {}
