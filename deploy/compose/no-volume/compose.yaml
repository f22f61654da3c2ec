# A broker with KRaft whose records are in its container. One listener is private, one is published.
# The machines reach no registry, so images that they have are not pulled.
services:
  bus:
    image: apache/kafka:4.3.1
    pull_policy: missing
    ports: ["19700:9700"]
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
      KAFKA_LISTENERS: PLAINTEXT://:9092,HOST://:9700,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://bus:9092,HOST://localhost:19700
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
      KAFKA_NUM_PARTITIONS: 3
      KAFKA_JMX_PORT: 9999
      KAFKA_JMX_HOSTNAME: bus
      KAFKA_HEAP_OPTS: -Xmx384m -XX:TieredStopAtLevel=1
      KAFKA_JVM_PERFORMANCE_OPTS: -XX:TieredStopAtLevel=1 -XX:+UseSerialGC
    healthcheck: {test: [CMD, bash, -c, "exec 3<>/dev/tcp/localhost/9092"], interval: 3s, timeout: 10s, start_period: 300s}
    restart: unless-stopped
  producer:
    image: apache/kafka:4.3.1
    pull_policy: missing
    command: [/opt/apps/run, producer]
    volumes: ["/opt/apps:/opt/apps:ro", "./ledger:/ledger"]
    depends_on: {bus: {condition: service_healthy}}
    restart: unless-stopped
  consumer:
    image: apache/kafka:4.3.1
    pull_policy: missing
    command: [/opt/apps/run, consumer]
    volumes: ["/opt/apps:/opt/apps:ro", "./ledger:/ledger"]
    depends_on: [bus]
    restart: unless-stopped
  mailer:
    image: apache/kafka:4.3.1
    pull_policy: missing
    command: [sleep, infinity]
    stop_signal: SIGKILL
    depends_on: [bus]
    restart: unless-stopped
