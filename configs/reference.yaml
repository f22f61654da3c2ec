# Every setting of a Lockstep node, with its default, or with an example if it has no
# default. `lockstep serve --config FILE` reads a configuration file, and `lockstep
# config` prints and checks the result: see docs/operating/configuration.md.
#
# A setting's name is its dotted path, such as raft.heartbeat_timeout. An environment
# variable (LOCKSTEP_RAFT_HEARTBEAT_TIMEOUT) overrides the configuration file, and --set
# raft.heartbeat_timeout=300ms overrides both. In variables and after --set, separate
# list items with commas, and write peers as 1=host:port,2=host:port. Durations need a
# unit (250ms, 30s, 10m, 7d). Sizes are in bytes, or a number with KiB, MiB or GiB.
#
# An unknown name is an error in the file and after --set. In the environment it is
# ignored, with a warning if it resembles a setting. A key without a value has its
# default. An empty variable counts as not set.
#
# docs/operating/configuration.md#settings-that-must-agree lists the settings that all nodes must agree on.
#
# Several nodes can share one file. {id} is replaced by node.id, and you can add or
# subtract a number, as in {id+30090} or {id-1}. This works in node.rack, in the
# addresses of the node and its broker, and in cert_file and key_file of ssl, raft.tls
# and admin.tls. YAML needs quotes around such a value:
# ["EXTERNAL://kafka-{id}.example:{id+30090}"].

node:
  # This node's id, starting at 1. Required. It must be listed in raft.peers, and must
  # never change. Clients see it as the broker id.
  id: 1

  # The rack or zone of this node, shown to clients as broker.rack. Consumers with the
  # same client.rack read from this node. lockstep rebalance places the replicas of a
  # Raft group in different racks.
  rack: ""

  # Makes this node a witness, which has no broker and serves no clients. A witness
  # votes and stores the Raft logs, so that a cluster with two brokers survives the loss
  # of one. It ignores listeners, advertised_listeners, ssl and broker. A cluster can
  # have only one witness. To change a node's role, replace the node.
  witness: false

cluster:
  # The name of the cluster, the same on every node. Required. Clients see it as the
  # cluster id. Nodes with a different id are refused.
  id: demo

# The directory in which this node keeps its Raft logs, snapshots and identity.
# Required. If a node loses this directory, the cluster refuses the node until you run
# lockstep members replace. Prefer an absolute path; ~ is not accepted. A relative path
# is resolved against the configuration file, unless the node already has its state
# under the working directory.
data_dir: /var/lib/lockstep

# The addresses on which the node accepts Kafka clients, as NAME://host:port. Required.
# Listeners named SSL and SASL_SSL use TLS, with the files under ssl. On SASL_PLAINTEXT
# and SASL_SSL, the broker at broker.client_server authenticates the clients. A listener
# with any other name, such as INTERNAL, uses plaintext unless
# listener_security_protocol_map says otherwise.
listeners: [PLAINTEXT://127.0.0.1:9092]

# The addresses that the node advertises to clients. A client gets the address with the
# same name as the listener that it connected to. Default: the value of listeners, which
# then must not be 0.0.0.0.
advertised_listeners: [PLAINTEXT://127.0.0.1:9092]

# The security protocol of each listener that is not named after a protocol, as in
# Kafka: [INTERNAL:SASL_PLAINTEXT, EXTERNAL:SASL_SSL].
listener_security_protocol_map: []

# Who may connect to a listener, as LISTENER:WHO: [PLAINTEXT:cluster, PLAINTEXT:local,
# INTERNAL:10.0.0.0/8]. WHO is cluster (this machine, and the hosts of the members and
# of raft.peers), local (the networks of this node's interfaces), an IP address, or a
# network. A listener with entries closes all other connections without reading from
# them. A listener without entries admits everyone.
allowed_clients: []

# A DNS name that resolves to all nodes with a broker, and that applications use in
# bootstrap.servers. lockstep doctor checks it. No node may advertise this name.
bootstrap_name: ""

floating:
  # A floating address (virtual IP) for each node with a broker, as id=address:
  # [1=192.0.2.11, 2=192.0.2.12, 3=192.0.2.13]. Set the same list on every node. While a
  # node is down, another machine in the subnet takes over its address. A node can have
  # one IPv4 and one IPv6 address. The systemd unit lockstep-floating must be running:
  # see docs/operating/floating-addresses.md.
  addresses: []
  # The Unix socket on which lockstep-floating listens for the node.
  socket: /run/lockstep-floating/socket

ssl:
  # The certificate of the listeners SSL and SASL_SSL, with its chain, as a PEM
  # file. It must be valid for the hosts of advertised_listeners. If the files are
  # replaced, new connections use the new ones.
  cert_file: ""
  # The private key of cert_file, as a PEM file.
  key_file: ""
  # The CAs that sign clients' certificates. Needed by client_auth.
  ca_file: ""
  # Whether clients must present a certificate: none, requested or required. With
  # requested, a client may connect without a certificate, but not with an invalid one.
  # This setting only decides who may connect. To use the certificate as the principal
  # in the broker's ACLs, also set broker.client_certificates.
  client_auth: none
  # A file with the revocation lists of the clients' CAs, as PEM, or as DER if there is
  # only one. The node refuses a revoked certificate, and one whose CA has no list in
  # the file. It reads the file again when it changes. At most 4 MiB.
  crl_file: ""

scram:
  # A file with the key that encrypts the passwords of SCRAM users in the Raft log.
  # Without it, passwords cannot be set through a node. Create a key with `openssl rand
  # -hex 32`, use it on every node, and keep the file outside data_dir. If the file has
  # several keys, one per line, the first encrypts and all of them can decrypt. The node
  # reads the file at startup.
  key_file: ""

broker:
  # The address of this node's Kafka broker, as host:port. Required. The broker belongs
  # to this node alone: no client and no other node may write to it.
  bootstrap_server: 127.0.0.1:19092

  # The broker's listener for connections that the node opens on behalf of clients. It
  # is used if clients authenticate with SASL and the broker's authorizer checks them.
  # Before a client writes or changes anything, the node asks the broker whether the
  # client is authorized. Default: bootstrap_server.
  client_server: ""

  # The protocol of Lockstep's own connections to bootstrap_server: PLAINTEXT,
  # SSL, SASL_PLAINTEXT or SASL_SSL.
  security_protocol: PLAINTEXT

  # The protocol of the clients' connections to client_server. With SASL, the clients
  # authenticate on that listener.
  client_security_protocol: PLAINTEXT

  # Maps a listener of the node, by name, to the broker's listener for its clients:
  # [EXTERNAL://127.0.0.1:19094]. You need this if only some clients authenticate, or if
  # listeners use different SASL mechanisms. The addresses must be on the host of
  # client_server, and use TLS if client_server does.
  listeners: []

  # Uses a client's certificate as its principal, on the listener named SSL. The node
  # issues a certificate with the same subject and names, and presents it to the broker.
  # Clients without a certificate go to client_server.
  client_certificates:
    # An SSL listener of the broker, as host:port, with ssl.client.auth=required
    # and ca_cert_file as its only trusted certificate.
    server: ""
    # The certificate of a CA that only this node uses, as a PEM file. If the files are
    # replaced, new connections use the new ones.
    ca_cert_file: ""
    # The private key of ca_cert_file. Anyone who has it can impersonate any user of
    # this broker.
    ca_key_file: ""

  # PEM files for connections to the broker, if their protocol has SSL. They are
  # read when the node starts.
  ssl:
    # Lockstep's client certificate, if the broker requires one. Connections on behalf
    # of clients present it only with SASL_SSL, where the client's login determines the
    # principal.
    cert_file: ""
    # The private key of cert_file, as a PEM file.
    key_file: ""
    # The CAs that sign the broker's certificate. The certificate must be valid for the
    # host in the broker's configured address. Default: the system's CAs.
    ca_file: ""

  # How Lockstep authenticates if security_protocol has SASL. The user must be one
  # of the broker's super.users.
  sasl:
    # The SASL mechanism: PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512.
    mechanism: ""
    # The node's user name at its broker.
    username: ""
    # A file that holds the password of username.
    password_file: ""

  # Whether the broker's authorizer has ACLs. The node reads them to enforce the ACLs
  # that name a host, and serves no clients until it has read them. Set this to false
  # for an authorizer that fails DescribeAcls because it has no ACLs, such as one that
  # queries a policy server.
  authorizer_has_acls: true

  # The timeout for each request from the node to its broker.
  request_timeout: 30s

  # How long the broker must be unreachable before this node transfers its leadership to
  # other nodes and is left out of Metadata responses.
  unreachable_after: 1s

  # Which clients are forwarded to another node while this node's broker is down: none,
  # loopback, or local (the networks of this node's interfaces). Without its broker, a
  # node cannot check logins or ACLs, so a client that knows only this node could not
  # bootstrap. The other node sees forwarded clients at this machine's address, so use
  # local only in a container's own networks. No client is forwarded while an ACL names
  # a host. With local, connections from the broker's address are treated as coming from
  # the relay in the broker's container.
  forward_clients: none

  # The broker's log directories (log.dirs), as this node sees them. The node uses them
  # to flush the broker's files to disk with syncfs, so that it can truncate the Raft
  # log soon afterwards. You do not need this setting if the node can read the
  # directories at the paths that the broker reports. If the directories are unknown,
  # the node waits for trust_after instead. It also does so if they do not contain the
  # broker's partitions, which lockstep status reports.
  log_dirs: []

  # If the node cannot flush the broker's files, it assumes that a record is on disk
  # this long after the broker acknowledged it. 0s means one minute, or longer if the
  # kernel's writeback delay is longer. Any other value must be at least 1s.
  trust_after: 0s

  # How long a cluster member waits for its broker at startup, at most 1h. The node uses
  # the broker's records to detect that data_dir was rolled back to an older state. It
  # does not vote while it waits, and after the timeout it starts without the check. Set
  # this where the node and its broker start together, as in a pod.
  wait_at_start: 0s

  # The names of the broker's protections that you accept to lose, such as
  # max.connections.per.ip. If a protection is added to the broker, and the node does not
  # enforce it, the node serves no client until it is listed here. The flag --give-up of
  # lockstep init and lockstep migrate fills this list.
  given_up: []

raft:
  # Where this node accepts its peers, as host:port. Default: raft.advertise.
  listen: 127.0.0.1:7400

  # The address that the other nodes dial. It defaults to this node's address in
  # raft.peers, and must match that address if set. Names are resolved at every dial.
  # While DNS fails, the last known addresses are used.
  advertise: 127.0.0.1:7400

  # The nodes of the cluster. Required. All nodes that bootstrap the cluster must have
  # the same list. A node that is added later (lockstep members add) lists itself and at
  # least one running node, from which it learns the others.
  peers:
    - {id: 1, address: 127.0.0.1:7400}
    - {id: 2, address: 127.0.0.1:7401}
    - {id: 3, address: 127.0.0.1:7402}

  # The ids of the nodes that may bootstrap a new cluster, such as [1, 2, 3]. Set the
  # same list on all nodes. Empty means all of raft.peers. All other nodes only join,
  # after lockstep members add, so you can add them to raft.peers safely. A new cluster
  # does not start while a node's broker has topics of an earlier cluster, unless
  # data_dir contains the file new-cluster.
  founders: []

  # Makes this node join an existing cluster, and never bootstrap a new one. Set it on
  # nodes that you add or replace.
  join: false

  # Which nodes must report that they are empty before a new cluster starts. With all, every node
  # of raft.peers must. With majority, most of raft.founders suffice, so two nodes of three that
  # lost their disks can start a second cluster while the third is unreachable.
  bootstrap_quorum: all

  # How many Raft groups share the partitions, 1 to 64. It cannot change after the
  # first start of the cluster. Each Raft group has its own fsync and heartbeats,
  # so more of them help only with large batches.
  groups: 3

  # The storage engine of the Raft log: wal (newer, and two to three times as fast) or
  # boltdb (older, and more widely used). It cannot change once the node has data.
  log_store: wal

  # How long a follower waits without hearing from the leader before it starts an
  # election. A failover takes one to three times this long. If the leader's process
  # exits, the other nodes notice at once, and replace it after a quarter of this time,
  # at most 250ms. While nodes have different values, heartbeats follow the shorter
  # timeout.
  heartbeat_timeout: 500ms

  # How long a candidate waits before it starts another election. It must be at least
  # heartbeat_timeout. On slow disks, the nodes extend it automatically.
  election_timeout: 500ms

  # How long a leader may be without contact to a majority before it steps down. It must
  # be at most heartbeat_timeout. It must also be more than a fifth of
  # heartbeat_timeout, which is the longest interval between heartbeats.
  leader_lease_timeout: 400ms

  # How long an idle leader waits before it sends the commit index to its followers. A
  # longer time reduces the load of an idle cluster. Changes of topics, configs and ACLs do
  # not wait for it.
  commit_timeout: 50ms

  # The maximum number of log entries in one AppendEntries request, 1 to 1024. With 0,
  # only the request's size is limited: to 4 MiB, or to one larger entry. For
  # limits.memory_budget, 0 counts as the number of maximum-size entries that fit into
  # the budget, at most 64. With three nodes and the other defaults, that number is 8
  # for 3 Raft groups, and 3 for 8 Raft groups.
  max_append_entries: 0

  # How many uncommitted entries a Raft leader may have in flight, 1 to 1024.
  max_inflight_entries: 8

  # Small batches are collected into one log entry up to this size, or up to
  # max_entry_bytes if that is less.
  batch_bytes: 1MiB

  # The maximum size of a log entry, at most 30MiB. A larger batch is refused with
  # MESSAGE_TOO_LARGE. 0 means 8MiB, except that a larger batch may take the place of
  # several entries if all brokers accept it. With the other defaults, such a batch can
  # have up to 30MiB.
  max_entry_bytes: 0

  # The size of one file of the wal log store. Each Raft group preallocates it.
  # At least max_entry_bytes, at most 1GiB.
  segment_bytes: 32MiB

  # The timeout for one write to the Raft log; 0 means no limit. If the disk hangs for
  # longer, the node closes its Raft connections and stops. You seldom need this
  # setting: a leader whose disk stalls for a second steps down if the other nodes'
  # disks work, and the node resumes when its disk recovers.
  store_timeout: 0s

  # A Raft group takes a snapshot each time it has applied this many bytes of log, or
  # 20,000 entries (more if its state is large). Snapshots stay small regardless of the
  # amount of data. After each snapshot, older log entries can be deleted.
  snapshot_bytes: 64MiB

  # How much log this node keeps for lagging followers after it no longer needs the log
  # itself, in total for all Raft groups. A follower that is further behind copies from
  # another node's broker.
  log_retain_bytes: 512MiB

  # The limit on log entries that are not yet durable on this node's broker, in total
  # for all Raft groups. It must be at least log_retain_bytes and snapshot_bytes. Above
  # the limit, the node flushes the broker's files. If flushing does not help, the node
  # throttles producers in the Raft groups that it leads or that have no majority
  # without it. If its broker is down, or is slow while the node is a follower, the node
  # discards the log once a majority of the other nodes has the data. It later copies
  # the records from another node's broker.
  #
  # With a witness, every node keeps the log until it is durable on all brokers, and
  # producers are blocked at the smallest limit of any node.
  log_limit_bytes: 4GiB

  # A record is removed from this node's Raft logs within this time after it was
  # written, even if the logs are smaller than log_retain_bytes. While a broker is down
  # or behind, the logs are trimmed only by size.
  log_max_age: 24h

  # In a cluster with a witness: when the logs reach log_limit_bytes, stop waiting for a
  # broker that is down or behind, as lockstep members excuse does. Producers then
  # continue, but new records have only one copy until the broker has caught up. Set the
  # same value on every node.
  excuse_at_limit: false

  # How long a node must be healthy before leadership returns to it. Its broker must
  # also have caught up. A node that keeps failing waits longer.
  leader_rebalance_delay: 10s

  # A member that has had no contact with any other node for this long is removed
  # permanently. 0s means never; other values must be between 10m and 8760h. The
  # conditions of lockstep members remove apply: a majority of the other nodes must be
  # healthy, and their brokers must have all records and reject no batch. The leader of
  # Raft group 0 measures the time from the start of its leadership and uses its own
  # setting, so set it on all nodes. To return, a removed node needs an empty data_dir,
  # an empty broker and lockstep members add N --address.
  reap_after: 0s

  # Allows an internode port without TLS on an address other than loopback. Anyone who
  # can reach the port can write to every topic, so use this only in a closed network.
  insecure: false

  # Mutual TLS between the nodes. Set all three PEM files or none. TLS is required on
  # addresses other than loopback, unless raft.insecure is true.
  tls:
    # This node's certificate, with the DNS name lockstep-node-<node.id>. A
    # certificate without such a name must be valid for the host of
    # raft.advertise, which no other node may share.
    cert_file: ""
    # The private key of cert_file, as a PEM file.
    key_file: ""
    # The CA that signed the certificates of all nodes.
    ca_file: ""

replication:
  # The number of nodes on which lockstep rebalance places each Raft group, and so each
  # partition. It must be an odd number from 1 to 15, the same on all nodes. Before the
  # first lockstep rebalance, every node holds all partitions.
  factor: 3

recovery:
  # The maximum rate at which a node copies from other nodes' brokers when its own
  # broker is behind. 0 means no limit. Regardless of this setting, a copy slows down
  # while produce latency is higher than usual. The node does not serve a partition
  # until its replica is complete.
  copy_bytes_per_second: 0

  # How much space in data_dir may hold the new records of partitions that the broker is
  # still copying, in total for all Raft groups. Above this limit, producers of those
  # partitions may have to wait. 0 means a quarter of the free space.
  spool_bytes: 0

  # Whether the node writes a new replica as segment files into its broker's log
  # directories (see broker.log_dirs), for the broker to load. This is faster than
  # copying with Produce requests, and spends no time on offsets whose records were
  # deleted. It needs Apache Kafka 3.9 to 4.4 in KRaft mode, and permission to create
  # files in those directories. Otherwise the node uses Produce requests, and lockstep
  # status shows why.
  write_segments: false

  # How often the node starts a scrub, which reads each log of its broker and compares
  # it with the committed data. A pass takes longer than this interval if
  # scrub_bytes_per_second is too low. 0s turns the scrub off.
  scrub_interval: 1h

  # The maximum read rate of the scrub. A scrub for a rebuild or an exchange runs at the
  # rate of copies instead.
  scrub_bytes_per_second: 8MiB

  # What happens if a replica on this node's broker differs from the committed log. With
  # auto, the node copies the topic again as soon as a majority of the other nodes has
  # scrubbed a complete replica. With manual, it waits for lockstep rebuild. In both
  # cases, the bad replica is not served.
  rebuild: auto

  # The maximum total size of saved records. Before a rebuild, the node saves any
  # records that only its own broker has in data_dir. If they would exceed this limit,
  # the node waits for you to run lockstep rebuild. With 0, it waits whenever there is a
  # record to save.
  save_bytes: 64MiB

  # What happens if a member returns with an empty data_dir. With manual, it waits for
  # lockstep members replace. With auto, it takes its old place if its broker has no
  # topics, its address and role are unchanged, and all other members are healthy and
  # have all records. Set the same value on all nodes.
  replace: manual

limits:
  # The largest Kafka request (Kafka: socket.request.max.bytes), at most 100MiB. A
  # request may have batches of many partitions; topics.max_message_bytes limits
  # each batch. 0 means 100MiB, or max_inflight_bytes if that is less.
  max_frame_bytes: 0

  # How many bytes of requests one connection may have in memory. A larger request is
  # read once the connection has no other request in memory. 0 means 32MiB, or
  # max_inflight_bytes if that is less.
  max_inflight_bytes_per_connection: 0

  # How many bytes of requests all connections together may have in memory. Memory is
  # reserved as the bytes arrive, and requests wait if none is left. An eighth is kept
  # for requests of up to 1MiB. 0 means 256MiB, or less if that does not fit into half
  # of memory_budget. The default exceeds half of the budget only if
  # max_inflight_bytes_per_connection requires it.
  max_inflight_bytes: 0

  # The maximum number of client connections to this node. The node accepts fewer if its
  # limit of open files is too low. Most client connections also need a connection to
  # the broker. All members of all consumer groups connect to one node, the coordinator.
  max_connections: 16384

  # A connection without requests for this long is closed.
  idle_timeout: 10m

  # A connection that sends part of a request, and then nothing for this long, is
  # closed. While other requests wait for memory, it must send at least 64KiB in
  # that time.
  partial_request_timeout: 30s

  # The maximum memory for client requests and Raft replication together:
  # max_inflight_bytes plus raft.groups x followers x 2 x max_append_entries x
  # max_entry_bytes. The node refuses to start if these settings exceed the budget.
  # Replication uses its full share only while nodes catch up on maximum-size entries.
  # The budget also sets other limits: fetch sessions may use a sixteenth of it, copies
  # from other brokers an eighth, and the replicated state half, with a third for
  # assignments.
  memory_budget: 1GiB

topics:
  # Whether a request for the metadata of an unknown topic creates the topic. The
  # brokers' own auto.create.topics.enable must be false, and is not used.
  auto_create_topics_enable: true

  # Whether clients may delete topics (Kafka: delete.topic.enable). If it is false on any
  # node, all nodes refuse. The brokers' own delete.topic.enable must be true, because a
  # node deletes a damaged replica to rebuild it.
  delete_topic_enable: true

  # The number of partitions of a new topic if the client does not specify one. 0 means
  # the brokers' own num.partitions.
  num_partitions: 0

  # The maximum size of a record batch in topics that set no limit of their own. It must
  # fit into raft.max_entry_bytes and limits.max_frame_bytes. With the default of
  # 1048588, the brokers' own message.max.bytes applies.
  max_message_bytes: 1048588

  # How often the leaders check for records to delete under retention.ms or
  # retention.bytes. 0s means the brokers' log.retention.check.interval.ms, which is 5
  # minutes by default.
  retention_check_interval: 0s

  # What happens to topics that the brokers had before Lockstep: ask, auto or all. With
  # ask, nothing happens until you run lockstep adopt. With auto, the cluster adopts a
  # topic once all brokers are up and nothing has been written to it for a few seconds.
  # If several brokers have the topic with different records, you must still choose a
  # copy.
  #
  # Use all to migrate a broker while its clients keep running. The node must be the
  # only one in raft.founders, and no client may reach the broker directly. At its first
  # start, the node aborts the broker's open transactions, and adopts all topics,
  # offsets, producers, ACLs and quotas before it serves any client. After the first
  # start, all behaves like auto.
  adopt: ask

groups:
  # How long a consumer group's committed offsets are kept after its last member has
  # left. 0s means the largest offsets.retention.minutes of the brokers; no offset expires
  # while a broker has not reported that setting. Offsets expire only when the leader of Raft
  # group 0 and a majority of the nodes allow it, so set the same value on all nodes.
  offsets_retention: 0s

transactions:
  # Whether this node supports transactions. The cluster accepts transactions only if
  # they are enabled on all nodes. With true, the node sets
  # transaction.partition.verification.enable=false on its broker. With false, it leaves
  # that setting unchanged.
  enabled: true

  # How many transactional ids the cluster remembers. Above this limit, it forgets the
  # least recently used ids, except those with an open transaction. An id is forgotten
  # only when the leader of Raft group 0 and a majority of the nodes allow it, so set
  # the same value on all nodes.
  max_ids: 100000

backup:
  # The destination of the continuous backup: an existing directory, or
  # s3://BUCKET/PREFIX. Empty turns the backup off. Among the nodes with this setting,
  # the healthy node with the lowest id uploads. If it cannot reach the destination, the
  # next node takes over. Set a bucket or a shared directory on all nodes, but a local
  # directory on only one. The backup uses 64MiB of limits.memory_budget.
  to: ""

  # A file with the key that encrypts the backup, the same on every node. Required with
  # backup.to; write none for an unencrypted backup. Create a key with `openssl rand
  # -hex 32`, and keep a copy outside the cluster, because nothing can be restored
  # without it. If the file has several keys, one per line, the first encrypts and all
  # of them can decrypt.
  key_file: ""

  # The time between two restore points. With 0, the node only reads the backup, for
  # example for a trial restore.
  interval: 10s

  # The minimum time for which restore points are kept. A new full copy is uploaded once
  # per period, so the backup holds two or three full copies, and the writes of up to
  # two periods.
  keep: 168h

  # The maximum rate at which a full copy is read from the brokers, and at which the
  # backup is read back for its daily verification. 0 means no limit for the copy, and
  # 32MiB for the verification. A verification that would take over 20 hours runs
  # faster, to keep up with the uploads.
  bytes_per_second: 32MiB

  # Topics that the backup leaves out, the same on every node. In a name, * stands for
  # any characters and ? for one, as in ["logs-*", metrics]. A restore brings back
  # neither such a topic nor its part of a transaction.
  exclude: []

  s3:
    # The URL of an S3-compatible store other than Amazon S3, such as
    # https://s3.example.
    endpoint: ""
    # The bucket's region. Empty: us-east-1, which most other stores accept.
    region: ""
    # With an endpoint: put the bucket's name into the host name instead of the path.
    virtual_host: false
    # A file with the lines aws_access_key_id = ... and aws_secret_access_key = ..., as
    # in ~/.aws/credentials. A change takes effect within a minute. Default:
    # AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY of the environment.
    credentials_file: ""
    # Use the credentials of the machine's or the pod's IAM role instead of a key.
    role: false

disk:
  # How much space must stay free on the broker's disks and on the disk of data_dir.
  # While at least half of the brokers have less, producers get the retriable error
  # KAFKA_STORAGE_ERROR. Restores and copies onto a broker also wait for free space. The
  # default is capped at a tenth of a disk. Any other value is capped at half of a
  # broker's disk, and at a tenth of a disk that holds only data_dir. 0 turns these
  # checks off.
  reserve: 2GiB

# How the log end offset is determined for consumers: leader or linearizable. With
# leader, the partition's leader responds on its own while it holds a read lease. The
# lease lasts a quarter of raft.heartbeat_timeout (at most 250ms) after a majority last
# confirmed the leader. With linearizable, a majority first confirms that the node is
# still the leader. This costs a round trip to another node whenever a consumer is at
# the end of the log.
reads: leader

# When a producer gets its acknowledgement: commit or broker. With commit, an
# uncompressed batch outside a transaction is acknowledged as soon as a majority has it
# on disk, and consumers at the end of a log are served from the node's memory. With
# broker, every batch also waits for the leader's broker, and that broker serves every
# Fetch. Choose broker if your brokers have a plug-in that may reject records, or that
# must see each read. Brokers other than Apache Kafka are always treated in that way.
acknowledge: commit

admin:
  # The address on which the node serves /livez, /readyz, /status and /metrics over
  # HTTP, as host:port. On an address other than loopback, you must set token_file,
  # tls with ca_file, or insecure.
  listen: 127.0.0.1:7501

  # A file with a token of at least 16 characters, the same on every node. Every request
  # needs it, except for the health checks, /metrics and the manual. Commands read this
  # file, or take --token-file or LOCKSTEP_ADMIN_TOKEN. Without tls the token is sent in
  # plain HTTP.
  token_file: ""

  # Allows every request without a token or a certificate on an address other than
  # loopback. Use this only in a closed network. It has no effect if Kafka clients log
  # in, or if the brokers have an authorizer.
  insecure: false

  # PEM files that make the admin port use HTTPS instead of plain HTTP. Commands then
  # need --admin-ca (or LOCKSTEP_ADMIN_CA). Configure all nodes alike. If the files are
  # replaced, new connections use the new ones.
  tls:
    # The certificate, with its chain, valid for the host of --admin.
    cert_file: ""
    # The private key of cert_file, as a PEM file.
    key_file: ""
    # The CAs that sign the client certificates (--admin-cert and --admin-key) with
    # which operators log in. If token_file is also set, either the token or a certificate
    # is enough. Without ca_file, no certificate is requested.
    ca_file: ""

log:
  # The lowest level that is logged: trace, debug, info, warn or error.
  level: info

  # The format of the log: text for people, or json for machines.
  format: text
