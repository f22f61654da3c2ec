# Written by lockstep init. It needs Compose 2.24.4 or later.
# Without this file, Compose would give the broker its ports back, and clients would write past the node.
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
      default: {}
      lockstep-private:
        aliases:
          - lockstep-node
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
        protocol: tcp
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
    entrypoint: [/.lockstep, relay, --to, lockstep-node, --beside, 'lockstep-broker:39092', --listen, ':29092', --listen, ':9092', --]
    command:
      - /etc/kafka/docker/run
    restart: unless-stopped
    environment:
      BEHIND_LOCKSTEP: "yes"
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://lockstep-broker:39092
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_DELETE_TOPIC_ENABLE: "true"
      KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_LISTENERS: PLAINTEXT://lockstep-broker:39092,CONTROLLER://queue:9093
      KAFKA_MIN_INSYNC_REPLICAS: "1"
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: "1"
      KAFKA_SECURITY_INTER_BROKER_PROTOCOL: null
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: "1"
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: "1"
    network_mode: !reset null
    networks:
      default: {}
      lockstep-private:
        aliases:
          - lockstep-broker
    ports: !override
      - host_ip: 127.0.0.1
        published: "9999"
        target: 9999
        protocol: tcp
    volumes:
      - type: bind
        source: /ROOT/node-1/usr/local/lib/lockstep/relay
        target: /.lockstep
        read_only: true
  web:
    depends_on:
      lockstep:
        condition: service_started
networks:
  lockstep-private:
    internal: true
volumes:
  lockstep-data: {}
