# Every setting of a Lockstep node, each with its default, or with an example if
# it has none. `lockstep serve --config FILE` reads such a file, and `lockstep config`
# prints and checks the result: see docs/operating/configuration.md.
#
# A setting's name is its dotted path: raft.heartbeat_timeout. The configuration file
# sets it. The environment overrides the file (LOCKSTEP_RAFT_HEARTBEAT_TIMEOUT), and
# --set raft.heartbeat_timeout=300ms overrides both. There, lists are written with
# commas, and peers as 1=host:port,2=host:port. Durations have a unit (250ms, 30s,
# 10m, 7d); sizes are bytes, or a number with KiB, MiB or GiB.
#
# An unknown name is an error in the file and after --set. In the environment it is
# ignored, with a warning if it resembles a setting. A key without a value has its
# default. An empty variable counts as not set.
#
# docs/reference/shared-settings.md lists the settings that all nodes must agree on.
#
# Nodes can share a file. {id} stands for node.id, and {id+30090} or {id-1} for the
# sum, in node.rack, in the node's own and its broker's addresses, and in cert_file
# and key_file of ssl, raft.tls and admin.tls. YAML needs quotes around such a
# value: ["EXTERNAL://kafka-{id}.example:{id+30090}"].

node:
  # This node's id, from 1 up; it must be one of raft.peers and never changes.
  # Required. Clients see it as the broker id.
  id: 1

  # The rack or zone of this node, shown to clients as broker.rack. Consumers with the
  # same client.rack read from this node. lockstep rebalance places the replicas of a
  # Raft group in different racks.
  rack: ""

  # A witness has no broker and serves no clients. It votes and keeps the Raft
  # logs, so that two nodes with a broker survive the loss of one. It ignores
  # listeners, advertised_listeners, ssl and broker. A cluster has one at most.
  # To change the role, replace the node.
  witness: false

cluster:
  # The name of the cluster, the same on every node. Required. Clients see it as
  # the cluster id. A node of another cluster is refused.
  id: demo

# Where this node keeps its Raft logs, snapshots and identity. Required. Write an
# absolute path. A relative one is relative to the configuration file, unless the node
# already has its state below the working directory; ~ is refused. If a node loses this
# directory, the cluster refuses it until you run lockstep members replace.
data_dir: /var/lib/lockstep

# Where Kafka clients connect, as NAME://host:port. Required. Listeners called SSL and
# SASL_SSL use TLS with the files of ssl. On SASL_PLAINTEXT and SASL_SSL the broker at
# broker.client_server authenticates clients. Any other name, such as INTERNAL, means
# plaintext, unless listener_security_protocol_map has it.
listeners: [PLAINTEXT://127.0.0.1:9092]

# The addresses that clients get, by listener name: a client gets the one with the
# name of the listener that it used. Default: the same as listeners, which then
# must not be 0.0.0.0.
advertised_listeners: [PLAINTEXT://127.0.0.1:9092]

# The security protocol of each listener that is not named after one, as in Kafka:
# [INTERNAL:SASL_PLAINTEXT, EXTERNAL:SASL_SSL].
listener_security_protocol_map: []

# Who may connect to a listener, as LISTENER:WHO: [PLAINTEXT:cluster,
# PLAINTEXT:local, INTERNAL:10.0.0.0/8]. A listener with entries closes every other
# connection before it reads from it. One without entries admits everyone. WHO is
# cluster (this machine, and the hosts of the members and of raft.peers), local
# (the networks of this node's interfaces), an IP address, or a network.
allowed_clients: []

# A name that resolves to all nodes with a broker, and that applications have in
# bootstrap.servers. lockstep doctor checks it. No node may advertise it.
bootstrap_name: ""

floating:
  # A second address for each node with a broker, as id=address, the same list on
  # every node: [1=192.0.2.11, 2=192.0.2.12, 3=192.0.2.13]. While a node is away,
  # another machine of the subnet takes its address. A node may have one of IPv4
  # and one of IPv6. The unit lockstep-floating must run:
  # see docs/operating/floating-addresses.md.
  addresses: []
  # Where that unit waits for the node.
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
  # Whether clients must present a certificate: none, requested (a client may
  # connect without one, but not with an invalid one) or required. It decides
  # whether a client may connect. For the broker's ACLs to know a client by its
  # certificate, set broker.client_certificates as well.
  client_auth: none

scram:
  # A file with the key that encrypts the passwords of SCRAM users in the Raft log:
  # the same on every node, and not below data_dir. `openssl rand -hex 32` makes a
  # key. Of several, one on each line, the first encrypts and any decrypts. The
  # node reads the file when it starts. Without it no password can be set
  # through a node.
  key_file: ""

broker:
  # The Kafka broker beside this node, as host:port. Required. It belongs to this
  # node alone: no client and no other node may write to it.
  bootstrap_server: 127.0.0.1:19092

  # The broker's listener for the clients' own connections, if clients
  # authenticate (SASL) and the broker's authorizer checks them. Before a client
  # writes or changes anything, the node asks the broker whether it may. Default:
  # bootstrap_server.
  client_server: ""

  # The protocol of Lockstep's own connections to bootstrap_server: PLAINTEXT,
  # SSL, SASL_PLAINTEXT or SASL_SSL.
  security_protocol: PLAINTEXT

  # The protocol of the clients' connections to client_server. With SASL, the
  # clients authenticate there.
  client_security_protocol: PLAINTEXT

  # The broker's listener for the clients of a node's listener, by the name of the
  # latter: [EXTERNAL://127.0.0.1:19094]. Needed if some clients authenticate and others
  # do not, or by other mechanisms. They are on the host of client_server, and use TLS
  # if that does.
  listeners: []

  # Makes a client's certificate its principal, on the listener called SSL. The
  # node issues a certificate with the same subject and names, and presents that
  # one to the broker. Clients without a certificate go to client_server.
  client_certificates:
    # An SSL listener of the broker, as host:port, with ssl.client.auth=required
    # and ca_cert_file as its only trusted certificate.
    server: ""
    # A CA of this node alone, as a PEM file. If the files are replaced, new
    # connections use the new ones.
    ca_cert_file: ""
    # The private key of ca_cert_file. Whoever has it can be any user of this broker.
    ca_key_file: ""

  # PEM files for connections to the broker, if their protocol has SSL. They are
  # read when the node starts.
  ssl:
    # Lockstep's certificate, if the broker requires one. Clients' connections
    # present it only with SASL_SSL, where the broker uses the client's login.
    cert_file: ""
    # The private key of cert_file, as a PEM file.
    key_file: ""
    # The CAs that sign the broker's certificate, which must be valid for
    # the host of its address here. Default: those of the system.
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

  # The node reads the broker's ACLs to enforce those that name a host, and serves
  # no client before it has. Set false for an authorizer that has no ACLs and
  # fails DescribeAcls, such as one that asks a policy server.
  authorizer_has_acls: true

  # How long one request of the node to its broker may take.
  request_timeout: 30s

  # How long the broker must be unreachable before this node hands its leaderships to
  # other nodes, and Metadata lists only the other nodes.
  unreachable_after: 1s

  # Without its broker a node cannot check logins or ACLs, so a client that knows only
  # this node cannot bootstrap. These clients are then forwarded to another node: none,
  # loopback, or local (the networks of this node's interfaces). That node sees this
  # machine's address, so use local only in a container's own networks. Nobody is
  # forwarded while an ACL names a host. With local, connections from the broker's address
  # count as those of the relay in its container.
  forward_clients: none

  # The broker's log directories (log.dirs), as this node sees them. The node flushes
  # what the broker has acknowledged to disk with syncfs, and can truncate the start of
  # the Raft log soon after. Not needed if the node can read them at the path that the
  # broker reports. If they are unknown, or lack the broker's partitions, the node waits
  # for trust_after; status reports the latter.
  log_dirs: []

  # If the node cannot flush the broker's files: how long after the broker's
  # acknowledgement they count as on disk. 0s means a minute, or longer if the
  # kernel writes back later. Otherwise at least 1s.
  trust_after: 0s

  # How long a node of a cluster waits for its broker at start, at most 1h. The broker's
  # records show whether data_dir was rolled back to an older state. The node does not
  # vote while it waits, and then starts without that check. Set it where node and
  # broker start together, as in a pod.
  wait_at_start: 0s

raft:
  # Where this node accepts its peers, as host:port. Default: raft.advertise.
  listen: 127.0.0.1:7400

  # The address that the other nodes dial. Default: this node's address in
  # raft.peers. If set, it must be the same. Names are resolved at every dial;
  # while that fails, their last addresses are dialled.
  advertise: 127.0.0.1:7400

  # The nodes of the cluster, the same list on each node that starts it. Required. A
  # node that is added later (lockstep members add) lists itself and at least one
  # running node, from which it learns the others.
  peers:
    - {id: 1, address: 127.0.0.1:7400}
    - {id: 2, address: 127.0.0.1:7401}
    - {id: 3, address: 127.0.0.1:7402}

  # The ids of the nodes that start the cluster, such as [1, 2, 3], the same on all
  # nodes. Every other node only joins, after lockstep members add, so raft.peers may
  # grow. Empty means all of raft.peers. No new cluster starts while a node's broker has
  # topics of an earlier one, unless the file new-cluster is in data_dir.
  founders: []

  # This node joins an existing cluster and never starts a new one. Set it on
  # nodes that are added or replaced.
  join: false

  # Who must respond without state before empty nodes start a cluster. majority: most of
  # the founders, so two empty nodes of three start a second cluster while the third is
  # away. all: every node of raft.peers. lockstep init, the Helm chart and
  # docker-compose.yml set all. In a file that lockstep init wrote before 1.3.0, the
  # default is all as long as the file keeps its first comment.
  bootstrap_quorum: majority

  # How many Raft groups share the partitions, 1 to 64. It cannot change after the
  # first start of the cluster. Each Raft group has its own fsync and heartbeats,
  # so more of them help only with large batches.
  groups: 3

  # The store of the Raft log: wal (two to three times as fast, newer) or boltdb
  # (older, more widely used). It cannot change once the node has data.
  log_store: wal

  # How long a follower waits for a silent leader before it starts an election. A
  # new leader takes one to three times as long. If a leader's process has ended,
  # the others notice at once and replace it after a quarter of this time, at
  # most 250ms. While nodes differ, heartbeats follow the shorter timeout.
  heartbeat_timeout: 500ms

  # How long a candidate waits before it tries again; at least heartbeat_timeout.
  # On slow disks the nodes wait longer by themselves.
  election_timeout: 500ms

  # How long a leader without contact to a majority still leads. At most
  # heartbeat_timeout, and more than a fifth of it, because heartbeats are up to
  # that far apart.
  leader_lease_timeout: 400ms

  # How long an idle leader waits before it sends its followers the commit index.
  # A longer time costs less when idle.
  commit_timeout: 50ms

  # The most log entries in one AppendEntries, 1 to 1024. With 0, only its size is
  # limited: to 4 MiB, or one larger entry. The memory budget then counts as many
  # entries of the largest size as fit, at most 64. With the other defaults, that is 8
  # for three nodes and 3 Raft groups, and 3 for 8 Raft groups.
  max_append_entries: 0

  # How many uncommitted entries a Raft leader may have in flight, 1 to 1024.
  max_inflight_entries: 8

  # Small batches are collected into one log entry up to this size, or up to
  # max_entry_bytes if that is less.
  batch_bytes: 1MiB

  # The largest log entry, at most 30MiB. A larger batch is refused with
  # MESSAGE_TOO_LARGE. 0 counts as 8MiB, but lets a larger batch take the place of
  # several entries, if all brokers take it: 30MiB with the other defaults.
  max_entry_bytes: 0

  # The size of one file of the wal log store. Each Raft group preallocates it.
  # At least max_entry_bytes, at most 1GiB.
  segment_bytes: 32MiB

  # How long one write to the Raft log may take; 0 is no limit. If the disk hangs
  # longer, the node closes its Raft connections and stops. You seldom need it: a
  # leader whose disk stalls for a second yields to the others if theirs work, and
  # the node goes on when its disk does.
  store_timeout: 0s

  # A Raft group takes a snapshot whenever it has applied this much more log, or 20,000
  # entries (more if its state is large). Snapshots are small at any data size. After
  # each one, older log can be deleted.
  snapshot_bytes: 64MiB

  # How much log all Raft groups together keep for followers that lag, though
  # this node no longer needs it. A follower that is further behind copies from
  # another node's broker.
  log_retain_bytes: 512MiB

  # How much log all Raft groups together may retain that is not yet durable on this
  # node's broker. Above this limit the node flushes. If that does not help, it slows
  # the producers of Raft groups that it leads, or that have no majority without it. If
  # its broker is down, or slow while it follows, it discards the log once a majority of
  # the other nodes has the data, and later copies from another node's broker. At least
  # log_retain_bytes and snapshot_bytes.
  #
  # With a witness, every node keeps the log until it is durable on all brokers,
  # and producers wait at the smallest limit that any node has.
  log_limit_bytes: 4GiB

  # A record leaves this node's Raft logs within this time after it was written, also
  # if the logs are smaller than log_retain_bytes. While a broker is down or lacks
  # records, the logs are trimmed only by size.
  log_max_age: 24h

  # Only with a witness: at log_limit_bytes, stop waiting for a broker that is down or
  # behind, as lockstep members excuse does. Producers then go on, and new records have
  # one copy until that broker has caught up. Set the same value on every node.
  excuse_at_limit: false

  # How long a node must have been healthy again before it gets back its
  # leaderships. Its broker must also have caught up. A node that keeps failing
  # waits longer.
  leader_rebalance_delay: 10s

  # After this time without contact to any other node, a member is removed from the
  # cluster permanently, as by lockstep members remove and under the same conditions: a
  # majority of the others must be healthy, and their brokers must have all records and
  # reject no batch. 0s means never; otherwise 10m to 8760h. The leader of Raft group 0
  # counts the time, from the start of its leadership, and uses its own setting: set it
  # on all nodes. A removed node returns with an empty data_dir, an empty broker and
  # lockstep members add N --address.
  reap_after: 0s

  # Allow an internode port outside loopback without TLS. Whoever reaches that
  # port can write to every topic: use it only in a closed network.
  insecure: false

  # Mutual TLS between the nodes, as PEM files: all three or none. Required
  # outside loopback, unless raft.insecure is true.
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
  # On how many nodes lockstep rebalance places each Raft group, and so each
  # partition: an odd number, 1 to 15, the same on all nodes. Before the first
  # lockstep rebalance, every node holds everything.
  factor: 3

recovery:
  # How many bytes a second a node may copy from other nodes' brokers to catch its own
  # broker up. 0: no limit. Either way a copy slows down while producers wait longer
  # than usual. Incomplete partitions are not served.
  copy_bytes_per_second: 0

  # How much of data_dir may hold the new records of partitions that the broker is
  # still copying, for all Raft groups together. Above it, producers of those partitions
  # may have to wait. 0: a quarter of the free space.
  spool_bytes: 0

  # Whether the node writes a new replica as segment files into its broker's log
  # directories (see broker.log_dirs), for the broker to load. That is faster than
  # Produce, and takes no time for offsets whose records are gone. It needs Apache Kafka
  # 3.9 to 4.4 in KRaft mode, and permission to create files there. Otherwise the node
  # uses Produce, and status says why.
  write_segments: false

  # How often the scrub begins to read each log of this node's broker, to compare
  # it with the committed data. A pass takes longer if scrub_bytes_per_second is
  # too low for that. 0s turns the scrub off.
  scrub_interval: 1h

  # How many bytes a second the scrub may read. Rebuilds
  # and exchanges scrub at the rate of copies instead.
  scrub_bytes_per_second: 8MiB

  # What happens if this node's broker has a replica that differs from what was
  # committed. auto: the node copies the topic again, as soon as a majority of the other
  # nodes has scrubbed a complete one. manual: it waits for lockstep rebuild. The bad
  # replica is not served either way.
  rebuild: auto

  # Before a rebuild, the node saves the records that no other broker has in data_dir. If
  # all saved records together would take more than this, it waits for lockstep rebuild.
  # With 0 it waits whenever there is such a record.
  save_bytes: 64MiB

  # What happens if a member comes back with an empty data_dir. manual: it waits for
  # lockstep members replace. auto: it takes its old place, if its broker has no topics,
  # its address and role are the same, and all other members are healthy and have all
  # records. Set the same on all nodes.
  replace: manual

limits:
  # The largest Kafka request (Kafka: socket.request.max.bytes), at most 100MiB. A
  # request may have batches of many partitions; topics.max_message_bytes limits
  # each batch. 0 means 100MiB, or max_inflight_bytes if that is less.
  max_frame_bytes: 0

  # How many bytes of requests one connection may have in memory. A larger request
  # is read when the connection has no other. 0 means 32MiB, or max_inflight_bytes
  # if that is less.
  max_inflight_bytes_per_connection: 0

  # How many bytes of requests all connections together may have in memory. Memory
  # is taken as bytes arrive. If none is left, requests wait; an eighth is
  # reserved for requests of up to 1MiB. 0 means 256MiB, or what fits into half of
  # memory_budget; more than half if max_inflight_bytes_per_connection needs it.
  max_inflight_bytes: 0

  # How many client connections are accepted. All members of consumer groups
  # connect to the same node. Most connections also need one to the broker.
  # Fewer are accepted if the limit of open files is too low for them.
  max_connections: 16384

  # A connection without requests for this long is closed.
  idle_timeout: 10m

  # A connection that sends part of a request, and then nothing for this long, is
  # closed. While other requests wait for memory, it must send at least 64KiB in
  # that time.
  partial_request_timeout: 30s

  # The most memory that the clients' requests and Raft's replication may take
  # together: max_inflight_bytes plus raft.groups x followers x 2 x max_append_entries
  # x max_entry_bytes. Settings that do not fit are refused at start. Replication
  # needs that much only if nodes catch up on entries of the largest size.
  # Consumers' fetch sessions may take a sixteenth of this size, copies from other
  # brokers an eighth, and the replicated state half, with a third for assignments.
  memory_budget: 1GiB

topics:
  # Whether a request for the metadata of an unknown topic creates the topic. The
  # brokers' own auto.create.topics.enable must be false, and is not used.
  auto_create_topics_enable: true

  # How many partitions a new topic has if its creator does not say. 0 means the
  # brokers' own num.partitions.
  num_partitions: 0

  # The largest record batch of topics without their own limit. It must fit into
  # raft.max_entry_bytes and limits.max_frame_bytes. At 1048588, the default, the
  # brokers' own message.max.bytes applies.
  max_message_bytes: 1048588

  # How often the leaders look for records that retention.ms or retention.bytes delete.
  # 0s means the brokers' log.retention.check.interval.ms, which is 5 minutes by
  # default.
  retention_check_interval: 0s

  # What happens to topics that the brokers held before Lockstep. ask: nothing,
  # until the operator adopts them with the adopt command. auto: the cluster
  # adopts topics that only one broker has, or that several have with the same
  # records, once nothing was written to them for some seconds. All brokers must
  # be up. Different copies always wait for the operator. all: for a node that
  # takes the place of a broker whose clients keep running, and is the only one
  # in raft.founders. At its first start it aborts the broker's open transactions,
  # and adopts all topics, offsets, producers, ACLs and quotas before it serves a
  # client. No client may reach the broker directly. Afterwards it is as auto.
  adopt: ask

groups:
  # How long a consumer group's committed offsets are kept after its last member
  # left (Kafka: offsets.retention.minutes). Offsets expire only when the leader
  # of Raft group 0 and a majority of the nodes allow it, so set the same on all.
  offsets_retention: 168h

transactions:
  # Whether this node offers transactions. The cluster accepts them only if all nodes
  # do. The node then sets transaction.partition.verification.enable=false on its
  # broker. With false it leaves that setting alone.
  enabled: true

  # How many transactional ids the cluster remembers. Above that it forgets the
  # longest unused, but none with an open transaction. It does so only when the
  # leader of Raft group 0 and a majority of the nodes allow it, so set the same on all.
  max_ids: 100000

backup:
  # Where the continuous backup goes: a directory that exists, or s3://BUCKET/PREFIX.
  # Of the nodes that have it, the healthy one with the lowest id uploads, and the
  # next if that cannot reach it. So set a bucket or a shared directory on all nodes,
  # and a local directory on one. The backup then takes 64MiB of limits.memory_budget.
  # Empty: there is no backup.
  to: ""

  # A file with the key that encrypts the backup: the same on every node. Required;
  # none stands for a backup that is not encrypted. `openssl rand -hex 32` makes a
  # key. Keep a copy elsewhere: without it nothing can be restored. Of several keys,
  # one on each line, the first encrypts and any decrypts.
  key_file: ""

  # The time between two restore points. With 0 the node only reads the backup, as for a
  # trial restore.
  interval: 10s

  # How far back the restore points reach, at least. Everything is uploaded again once
  # in this time. The backup holds two or three full copies, and the writes of up to
  # twice this time.
  keep: 168h

  # How fast a full copy is read from the brokers, and how fast the backup is read back
  # for its daily verification. 0: no limit for the copy, and 32MiB for reading back.
  # A verification that would take over 20 hours runs faster, to keep up with the uploads.
  bytes_per_second: 32MiB

  s3:
    # The URL of another store than Amazon's, such as https://s3.example.
    endpoint: ""
    # The bucket's region. Empty: us-east-1, which most other stores accept.
    region: ""
    # With an endpoint: put the bucket into the host name, and not into the path.
    virtual_host: false
    # A file with the lines aws_access_key_id = ... and aws_secret_access_key = ..., as
    # in ~/.aws/credentials. A change takes effect within a minute. Default:
    # AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY of the environment.
    credentials_file: ""
    # Use the credentials of the machine's or the pod's IAM role instead of a key.
    role: false

disk:
  # How much of the broker's disks and of data_dir's must stay free. While half of the
  # brokers have less, producers get the retriable KAFKA_STORAGE_ERROR. The default is
  # capped at a tenth of a disk. Any other value is capped at half of a broker's disk,
  # and a tenth of one that has only data_dir. Restores and copies onto a broker also
  # wait for free space. 0 turns all that off.
  reserve: 2GiB

# How the log end offset is determined for consumers. leader: the partition's leader
# responds alone, for a quarter of raft.heartbeat_timeout (at most 250ms) after a
# majority last confirmed it. linearizable: a majority first confirms that it still
# leads. That costs a round trip to another node whenever a consumer is at the end.
reads: leader

admin:
  # Where the node serves /livez, /readyz, /status and /metrics over HTTP, as
  # host:port. Reading needs no authentication. Outside loopback, token_file, tls
  # with ca_file, or insecure must be set.
  listen: 127.0.0.1:7501

  # A file with a token of at least 16 characters. Commands that change something
  # must send it (--token-file, or LOCKSTEP_ADMIN_TOKEN). Without tls the token is
  # sent in plain HTTP.
  token_file: ""

  # Allow changes without a token or a certificate outside loopback: use it only
  # in a closed network.
  insecure: false

  # HTTPS instead of plain HTTP, as PEM files. Commands need --admin-ca (or
  # LOCKSTEP_ADMIN_CA). Set the same on all nodes. If the files are replaced, new
  # connections use the new ones.
  tls:
    # The certificate, with its chain, valid for the host of --admin.
    cert_file: ""
    # The private key of cert_file, as a PEM file.
    key_file: ""
    # The CAs that sign the certificates of clients that may change
    # something (--admin-cert and --admin-key). With token_file, either is enough.
    # Without ca_file, no certificate is requested.
    ca_file: ""

log:
  # The lowest level that is logged: trace, debug, info, warn or error.
  level: info

  # The format of the log: text for people, or json for machines.
  format: text
