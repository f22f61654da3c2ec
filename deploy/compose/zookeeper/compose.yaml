# A broker with ZooKeeper and a command of its own, which publishes no port.
services:
  keeper:
    image: apache/kafka:3.9.1
    working_dir: /opt/kafka
    command: [bin/zookeeper-server-start.sh, /etc/zookeeper.properties]
    environment:
      KAFKA_HEAP_OPTS: -Xmx96m
      KAFKA_JVM_PERFORMANCE_OPTS: -XX:TieredStopAtLevel=1 -XX:+UseSerialGC
    volumes: ["./zookeeper.properties:/etc/zookeeper.properties:ro", "keeper:/var/lib/kafka/data"]
    restart: unless-stopped
  bus:
    image: apache/kafka:3.9.1
    working_dir: /opt/kafka
    command: >-
      bin/kafka-server-start.sh config/server.properties
      --override zookeeper.connect=keeper:2181
      --override listeners=PLAINTEXT://:9092
      --override advertised.listeners=PLAINTEXT://bus:9092
      --override log.dirs=/var/lib/kafka/data
      --override num.partitions=3
    environment:
      JMX_PORT: 9999
      KAFKA_HEAP_OPTS: -Xmx384m -XX:TieredStopAtLevel=1
      KAFKA_JVM_PERFORMANCE_OPTS: -XX:TieredStopAtLevel=1 -XX:+UseSerialGC
    volumes: ["records:/var/lib/kafka/data"]
    depends_on: [keeper]
    healthcheck: {test: [CMD, bash, -c, "exec 3<>/dev/tcp/localhost/9092"], interval: 3s, timeout: 10s, start_period: 300s}
    restart: unless-stopped
  producer:
    image: apache/kafka:4.3.1
    command: [/opt/apps/run, producer]
    volumes: ["/opt/apps:/opt/apps:ro", "./ledger:/ledger"]
    depends_on: {bus: {condition: service_healthy}}
    restart: unless-stopped
  consumer:
    image: apache/kafka:4.3.1
    command: [/opt/apps/run, consumer]
    volumes: ["/opt/apps:/opt/apps:ro", "./ledger:/ledger"]
    depends_on: [bus]
    restart: unless-stopped
volumes: {keeper: {}, records: {}}
