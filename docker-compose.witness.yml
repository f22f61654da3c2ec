# Two Kafka brokers with a node each, and a witness: a third node that votes and keeps
# the Raft logs, but has no broker. The cluster survives the loss of any one of the three.
# From the host it is at localhost:9092,localhost:9093, the nodes' own HTTP servers at
# localhost:7501, 7502 and 7503:
#
#   docker compose -f docker-compose.witness.yml up --build --detach --wait
#   curl localhost:7503/readyz
#
# The brokers and their nodes are those of docker-compose.yml, with volumes of their own.
# The witness's settings are in configs/witness.yaml. More: docs/start/witness.md.

name: lockstep-witness

services:
  kafka-1:
    extends: {file: docker-compose.yml, service: kafka-1}
  kafka-2:
    extends: {file: docker-compose.yml, service: kafka-2}
  node-1:
    extends: {file: docker-compose.yml, service: node-1}
  node-2:
    extends: {file: docker-compose.yml, service: node-2}

  node-3:
    image: lockstep
    pull_policy: never # node-1 builds it
    restart: unless-stopped
    logging: {driver: json-file, options: {max-size: 20m, max-file: "5"}}
    stop_grace_period: 45s
    environment: {LOCKSTEP_RAFT_BOOTSTRAP_QUORUM: all}
    # Whether it votes in every Raft group.
    healthcheck:
      test: [CMD, lockstep, status, --ready, --config, /etc/lockstep/lockstep.yaml]
      interval: 5s
      timeout: 5s
      retries: 6
      start_period: 180s
    networks: [nodes]
    ports: ["127.0.0.1:7503:7501"]
    volumes: ["node-3:/var/lib/lockstep", "./configs/witness.yaml:/etc/lockstep/lockstep.yaml:ro"]

networks:
  nodes: {}
  broker-1: {internal: true}
  broker-2: {internal: true}

volumes:
  kafka-1: {}
  kafka-2: {}
  node-1: {}
  node-2: {}
  node-3: {}
