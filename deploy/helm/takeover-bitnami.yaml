# Values that take over the release "kafka" of Bitnami's chart, with one pod and that chart's default
# listeners and user. docs/start/kubernetes.md#migrate-an-existing-broker has the steps.
internal: {protocol: SASL_PLAINTEXT}
takeover:
  service: kafka
  login: {port: 9094, username: inter_broker_user, secret: kafka-user-passwords, key: inter-broker-password}
  scramUsers: {names: [user1], secret: kafka-user-passwords, key: client-passwords}

# The new brokers take the same logins.
config:
  broker: {client_server: "127.0.0.1:19094", client_security_protocol: SASL_PLAINTEXT}
broker:
  extraEnv:
    - name: PASSWORD
      valueFrom: {secretKeyRef: {name: kafka-user-passwords, key: client-passwords}}
  config:
    listeners: PLAINTEXT://127.0.0.1:19092,CONTROLLER://127.0.0.1:19093,CLIENTS://127.0.0.1:19094
    listener.security.protocol.map: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,CLIENTS:SASL_PLAINTEXT
    listener.name.clients.sasl.enabled.mechanisms: PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
    listener.name.clients.plain.sasl.jaas.config: org.apache.kafka.common.security.plain.PlainLoginModule required user_user1="$(PASSWORD)";
    listener.name.clients.scram-sha-256.sasl.jaas.config: org.apache.kafka.common.security.scram.ScramLoginModule required;
    listener.name.clients.scram-sha-512.sasl.jaas.config: org.apache.kafka.common.security.scram.ScramLoginModule required;
