# For deploy/kubernetes-check: a single broker with the names, listeners and policy that the release
# "kafka" of Bitnami's chart has.
apiVersion: v1
kind: Secret
metadata: {name: kafka-user-passwords}
stringData: {client-passwords: for-clients, inter-broker-password: for-brokers}
---
apiVersion: v1
kind: Service
metadata: {name: kafka}
spec:
  selector: {app.kubernetes.io/instance: kafka, app.kubernetes.io/name: kafka, app.kubernetes.io/part-of: kafka}
  ports: [{name: tcp-client, port: 9092, targetPort: client}]
---
apiVersion: v1
kind: Service
metadata: {name: kafka-controller-headless}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/instance: kafka, app.kubernetes.io/name: kafka, app.kubernetes.io/component: controller-eligible}
  ports:
    - {name: tcp-interbroker, port: 9094, targetPort: interbroker}
    - {name: tcp-client, port: 9092, targetPort: client}
    - {name: tcp-controller, port: 9093, targetPort: controller}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: kafka}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/instance: kafka, app.kubernetes.io/name: kafka}
  policyTypes: [Ingress, Egress]
  egress: [{}]
  ingress: [{ports: [{port: 9092}, {port: 9094}, {port: 9093}]}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: kafka-controller}
spec:
  serviceName: kafka-controller-headless
  selector:
    matchLabels: {app.kubernetes.io/instance: kafka, app.kubernetes.io/name: kafka}
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: kafka
        app.kubernetes.io/name: kafka
        app.kubernetes.io/component: controller-eligible
        app.kubernetes.io/part-of: kafka
    spec:
      enableServiceLinks: false
      securityContext: {runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: kafka
          image: check.invalid/kafka:1
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          ports:
            - {name: client, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: interbroker, containerPort: 9094}
          readinessProbe: {tcpSocket: {port: client}, periodSeconds: 2}
          volumeMounts: [{name: data, mountPath: /bitnami/kafka}]
          env:
            - {name: CLIENT, valueFrom: {secretKeyRef: {name: kafka-user-passwords, key: client-passwords}}}
            - {name: BROKER, valueFrom: {secretKeyRef: {name: kafka-user-passwords, key: inter-broker-password}}}
            - {name: HOST, value: kafka-controller-0.kafka-controller-headless.default.svc.cluster.local}
            - {name: PLAIN, value: org.apache.kafka.common.security.plain.PlainLoginModule required}
            - {name: SCRAM, value: org.apache.kafka.common.security.scram.ScramLoginModule required}
            - {name: CLUSTER_ID, value: dGhlLW9sZC1icm9rZXItMQ}
            - {name: KAFKA_HEAP_OPTS, value: -Xmx256M}
            - {name: KAFKA_PROCESS_ROLES, value: "controller,broker"}
            - {name: KAFKA_NODE_ID, value: "0"}
            - {name: KAFKA_LOG_DIRS, value: /bitnami/kafka/data}
            - {name: KAFKA_LISTENERS, value: "CLIENT://:9092,INTERNAL://:9094,CONTROLLER://:9093"}
            - {name: KAFKA_ADVERTISED_LISTENERS, value: "CLIENT://$(HOST):9092,INTERNAL://$(HOST):9094"}
            - {name: KAFKA_LISTENER_SECURITY_PROTOCOL_MAP, value: "CLIENT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"}
            - {name: KAFKA_CONTROLLER_LISTENER_NAMES, value: CONTROLLER}
            - {name: KAFKA_CONTROLLER_QUORUM_VOTERS, value: "0@$(HOST):9093"}
            - {name: KAFKA_INTER_BROKER_LISTENER_NAME, value: INTERNAL}
            - {name: KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL, value: PLAIN}
            - {name: KAFKA_SASL_ENABLED_MECHANISMS, value: "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"}
            - {name: KAFKA_LISTENER_NAME_CLIENT_PLAIN_SASL_JAAS_CONFIG, value: '$(PLAIN) user_user1="$(CLIENT)";'}
            - {name: KAFKA_LISTENER_NAME_CLIENT_SCRAM___SHA___256_SASL_JAAS_CONFIG, value: "$(SCRAM);"}
            - {name: KAFKA_LISTENER_NAME_CLIENT_SCRAM___SHA___512_SASL_JAAS_CONFIG, value: "$(SCRAM);"}
            - {name: KAFKA_LISTENER_NAME_INTERNAL_SASL_ENABLED_MECHANISMS, value: PLAIN}
            - name: KAFKA_LISTENER_NAME_INTERNAL_PLAIN_SASL_JAAS_CONFIG
              value: $(PLAIN) username="inter_broker_user" password="$(BROKER)" user_inter_broker_user="$(BROKER)";
            - {name: KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR, value: "1"}
            - {name: KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR, value: "1"}
            - {name: KAFKA_TRANSACTION_STATE_LOG_MIN_ISR, value: "1"}
            # The chart's brokers and nodes lack these, until the check has asked for them.
            - {name: KAFKA_LOG_RETENTION_MS, value: "-1"}
            - {name: KAFKA_OFFSETS_RETENTION_MINUTES, value: "525600"}
            - {name: KAFKA_AUTHORIZER_CLASS_NAME, value: org.apache.kafka.metadata.authorizer.StandardAuthorizer}
            - {name: KAFKA_SUPER_USERS, value: "User:inter_broker_user;User:user1;User:ANONYMOUS"}
            # As in values.yaml.
            - {name: KAFKA_NUM_PARTITIONS, value: "6"}
            - {name: KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS, value: "2"}
            - {name: KAFKA_LOG_CLEANER_DEDUPE_BUFFER_SIZE, value: "8388608"}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 8Gi}}}
