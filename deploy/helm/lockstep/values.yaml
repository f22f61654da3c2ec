# docs/start/kubernetes.md explains how these work together.

# Required: no image is published. `make image` builds one, and prints both values.
image:
  repository: ""
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The nodes with a broker, each in a pod. Change it with helm upgrade, never with
# kubectl scale: nodes must leave the cluster before their pods go.
replicas: 3

# A voter without a broker, for replicas: 2. Its node id is 100.
witness:
  enabled: false
  storage: {size: 8Gi, className: ""}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  nodeSelector: {}
  tolerations: []
  affinity: {}

# No pod starts a new cluster, and upgrades add and remove members. Helm turns this on by itself
# when the members change. With a tool that only renders the chart, set it before you change them,
# and remove it to start an empty cluster, as after a lost site.
join: false

# The cluster id that clients see. It never changes. Default: the name of the release.
clusterId: ""
clusterDomain: cluster.local

# Settings of the nodes, as in configs/reference.yaml: {recovery: {replace: auto}}.
# Unless you set recovery.write_segments, it is on in a new release, and an upgrade leaves it as it
# is. Nodes then create files in their brokers' volumes: docs/operating/segment-files.md.
# The chart refuses the settings that it sets itself. A misspelt key stops the first new pod, whose
# log names it. broker.wait_at_start defaults to 2m, because the broker's records show whether
# data_dir is an old copy.
config: {}

node:
  # An upgrade alone cannot change a storage: docs/operating/full-disk.md has the steps.
  storage: {size: 8Gi, className: ""}
  resources:
    requests: {cpu: 500m, memory: 1280Mi}
  extraEnv: []
  extraVolumeMounts: []

broker:
  # Any image that takes its settings as this one does.
  image: apache/kafka:4.3.1
  runAsUser: 1000
  # As securityContext below, for the containers that run as the broker's user.
  securityContext: {}
  heap: 1G
  # Lines of server.properties: {num.partitions: 6}.
  config:
    # A broker that was killed waits this long for its previous registration to expire.
    broker.session.timeout.ms: 4000
    broker.heartbeat.interval.ms: 1000
  storage: {size: 50Gi, className: ""}
  resources:
    requests: {cpu: 500m, memory: 2Gi}
  extraEnv: []
  extraVolumeMounts: []

# Clients inside Kubernetes, on port 9092: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.
internal:
  protocol: PLAINTEXT

# Clients outside Kubernetes: one Service for each node. {id} stands for the node's id.
external:
  enabled: false
  protocol: SSL
  # LoadBalancer or NodePort.
  type: LoadBalancer
  # How clients reach a node, such as "kafka-{id}.example". With NodePort, all may have one name.
  host: ""
  # Of each load balancer.
  port: 9094
  # Node N has this port plus N.
  nodePortBase: 30090
  annotations: {}
  # Required unless clients log in, by SASL or with a certificate. It does not apply to a NodePort.
  loadBalancerSourceRanges: []
  # Publish the listener even if everyone who reaches it may read, write and delete every topic.
  insecure: false

# Node 1 takes the place of a single broker in this namespace: docs/start/kubernetes.md#migrate-an-existing-broker.
takeover:
  # The Service by which its clients find it. Empty: the cluster starts empty.
  service: ""
  # The port of their listener, in the broker's pod.
  port: 9092
  # Node 1's own connection to that broker.
  login:
    # Of a listener without TLS. 0: the same as the clients'.
    port: 0
    # If that listener has SASL: a super user, and the Secret with its password.
    username: ""
    mechanism: PLAIN
    secret: ""
    key: password
  # The broker's SCRAM users, whose passwords the other brokers get. In the Secret, commas separate them.
  scramUsers:
    names: []
    secret: ""
    key: passwords
  # Refuse unless a NetworkPolicy is seen to keep other pods from that broker.
  requireNetworkPolicy: true
  # Settings that are meant to differ from that broker's, and its protections that you give up:
  # [log.retention.ms, max.connections.per.ip].
  changedSettings: []
  # Stop the installation after its checks.
  checkOnly: false
  # Node 1 leaves that broker for one of its own. Refused until the other brokers have everything.
  exchanged: false
  # As lockstep exchange begin --leave-behind: [users, quotas].
  leaveBehind: []
  # How long the new broker may take to be filled. Keep helm's --timeout above it.
  timeout: 24h

# The certificate of the internode port, of the admin port and of listeners with TLS. Choose its
# source before you install.
tls:
  # helm: the chart makes a CA and a certificate, valid for ten years.
  # secret: existingSecret has tls.crt, tls.key and ca.crt.
  # cert-manager: a Certificate from issuerRef, or else from a CA of this release.
  source: helm
  existingSecret: ""
  issuerRef: {}
  # With source helm: raise it to get a new certificate and key from the same CA.
  generation: 1
  # A Secret with tls.crt and tls.key that the listeners show to clients instead.
  listenersSecret: ""

# A Secret with admin.token and scram.key, each from `openssl rand -hex 32`. Default: the chart makes one.
keys:
  existingSecret: ""

# The continuous backup. Its other settings go into config: {backup: {s3: {endpoint: https://s3.example}}}.
backup:
  # s3://BUCKET/PREFIX, or a share from extraVolumes. Empty: no backup.
  to: ""
  # Your Secret with backup.key, from `openssl rand -hex 32`, and for a bucket with credentials, a file as
  # ~/.aws/credentials. The chart makes none: keep a copy that outlives this cluster.
  existingSecret: ""

# The service account of the nodes' pods, for a cloud role: config: {backup: {s3: {role: true}}}.
# They get no token for Kubernetes' API. Default: the namespace's account.
serviceAccount:
  # The chart makes it. Otherwise name is that of one that exists.
  create: false
  # Default with create: the name of the release.
  name: ""
  # With create: {eks.amazonaws.com/role-arn: "arn:aws:iam::111122223333:role/kafka-backup"}.
  annotations: {}

upgrade:
  # Change nothing unless the cluster is healthy: a rollout stops a pod even if another is down.
  # Helm may carry false over to later upgrades, so set it back.
  requireHealthy: true
  # How long each step before an upgrade may take. Keep helm's --timeout above it.
  timeout: 4m

disruptionBudget:
  enabled: true

networkPolicy:
  enabled: true
  # Peers of a NetworkPolicy that may reach port 9092. Empty: all.
  clientsFrom: []
  # Those that may reach the admin port, such as Prometheus. Empty: only this release's pods.
  adminFrom: []

# Both need the Prometheus operator.
podMonitor:
  enabled: false
  interval: 15s
  labels: {}
prometheusRule:
  enabled: false
  labels: {}

# Each pod on a machine of its own: required or preferred. Zones are always preferred.
spread: required
nodeSelector: {}
tolerations: []
# Takes the place of spread.
affinity: {}
priorityClassName: ""
extraVolumes: []

# Of all pods: nodes, witness and Jobs.
podLabels: {}
podAnnotations: {}
# Each key takes the place of the chart's, which are user, group and fsGroup 65532, and what the
# Pod Security Standard "restricted" asks for. Choose users and groups before you install.
podSecurityContext: {}
# The same for the containers that run as the node's user.
securityContext: {}
# The chart names no user and no group, because the platform assigns them, as OpenShift does.
platformAssignsUser: false

# The Jobs of upgrades, rollbacks and a takeover.
jobs:
  # Of each container. Default: small ones, with the limits of node.resources on cpu and ephemeral-storage.
  resources: {}
  # They win over podLabels and podAnnotations: a Job does not end while a mesh's sidecar runs in it.
  podLabels: {}
  podAnnotations: {}
