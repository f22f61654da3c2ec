// Package setup implements lockstep init. It reads an existing broker, derives a Plan, and writes a folder of configuration files
// and keys for each node. Install copies such a folder into place on its machine.
//
// The Plan (cluster.json) and the CA stay in the output directory, so that nodes that are added later match the first. The
// directory is written completely or not at all, only its owner can read it, and a .gitignore keeps it out of git. If the backup
// is turned on, all nodes get the same backup.key, unless backup.key_file is set.
//
// # Listeners and security
//
// Node 1 advertises what the broker advertised, and the other nodes advertise their own names. The exception is localhost, which
// becomes the machine's name, because clients must reach every node. If a listener without a login is bound to one interface of a
// broker that has users, init refuses until the operator chooses with --listeners, or names the machines by their addresses in
// that network. With --floating, a listener that is bound to one interface must be named in --listeners, which opens it on all
// interfaces.
//
// Each listener of a node leads to a listener of its own on the broker. A broker with users also gets the listener LOCKSTEP, with
// a super user for the node. If clients log in with certificates, each node gets a CA for broker.client_certificates, and its
// broker gets a listener that trusts only that CA. init refuses --bootstrap-name if Kerberos is the only way to log in.
//
// If a config provider cannot be resolved, the outcome depends on the setting. For listeners, ssl.client.auth and settings of the
// nodes, init refuses. For a keystore or truststore, the operator must add the PEM files. For a topic default, the new brokers
// get the reference instead of the value. A value that the running broker reports always overrides a resolved one.
//
// # Settings
//
// A setting is reported only if the broker sets it and its value makes a difference. A line that does not look like a setting is
// counted but not shown, because it may be part of a secret. A name that Kafka does not know is not copied, unless it begins with
// "sasl.". With --offline, the new brokers lose Kafka 4's limit on future timestamps only if the file shows ZooKeeper.
//
// # Installing
//
// With --broker-config, a line that Kafka would refuse next to the appended lines, such as security.inter.broker.protocol,
// becomes a comment. A controller listener keeps its name and port. Empty storage is formatted with the kafka-storage.sh of
// --kafka, of the Kafka whose config directory holds the file, or on PATH.
//
// With --kafka, the log directory must not be another broker's, or lie inside one. On a machine that already has a node, --force
// replaces only the new broker's file, and the only change to the node's configuration is that segment files are turned on. The
// new broker gets no port that the old broker's ZooKeeper or controller uses. For an upgrade, a tool of the new Kafka is first
// run as the broker's user, and then only the directory in ExecStart changes. An ExecStart that is the operator's own script is
// left alone.
//
// # Brokers other than Kafka
//
// The nodes and the new brokers get a running Redpanda's retention, partition count and automatic topic creation. With --offline
// they get unlimited retention, Kafka's partition count and no automatic creation. A node recognizes its broker from the broker's
// responses, and not from --broker-kind. Until a new broker has joined, node 1 therefore applies the retention that Redpanda, or
// any broker that describes itself as Kafka does, reports. Chronik reports 168 hours but does not apply them, so its retention
// counts as unknown.
//
// Redpanda ignores topic configs that it does not know, such as min.compaction.lag.ms. A broker that reports several listeners is
// refused without a redpanda.yaml, because its responses do not tell which listeners need a login. With Chronik, node 1 gets a
// second listener, LOCALHOST, for clients that bootstrap at 127.0.0.1:9092. The other nodes bind it to an unused loopback port.
package setup
