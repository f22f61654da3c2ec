package brokersettings

// changed lists the settings that behave differently once the broker is behind a node, at least with some values. No data is less
// safe for it, and no client gains access; otherwise the setting belongs in protections.
var changed = []row{
	// The file that Kafka ships sets the buffers to their defaults.
	{treatment: Lost, names: `socket.send.buffer.bytes=102400|-1 socket.receive.buffer.bytes=102400|-1 socket.listen.backlog.size=50`,
		change: "Clients connect to the node, whose sockets the kernel sizes. Set net.ipv4.tcp_rmem, net.ipv4.tcp_wmem or net.core.somaxconn if they " +
			"need more."},
	{treatment: Lost, names: `queued.max.request.bytes=-1`,
		change: "Clients' requests wait in the node. Set limits.max_inflight_bytes to bound their memory."},
	{treatment: Copied, harmless: atMost(8 << 20), names: `fetch.max.bytes`,
		change: "A node's Fetch response has at most 8 MiB, or one batch. Consumers fetch more often, and need no change."},
	{treatment: Lost, names: `max.incremental.fetch.session.cache.slots`,
		change: "The nodes keep the fetch sessions, one for each connection, in a sixteenth of limits.memory_budget. Raise the budget to " +
			"allow more sessions."},
	{treatment: Lost, names: `max.request.partition.size.limit=2000`,
		change: "A page of DescribeTopicPartitions has at most 2000 partitions. Clients ask for the next one, and need no change."},
	{treatment: Copied, names: `unclean.leader.election.enable=false`,
		change: "No node leads without all committed records. If a majority is lost permanently, run lockstep recover."},
	{treatment: Lost, names: `auto.leader.rebalance.enable=true`,
		change: "Leadership always returns to the preferred nodes. raft.leader_rebalance_delay sets how soon."},
	{treatment: Copied, harmless: atLeast(32 << 20), names: `log.segment.bytes`,
		change: "Segments get at least 32 MiB, so compaction begins later. Lower log.roll.ms if it must begin soon."},
	{treatment: Copied, names: `log.roll.jitter.ms=0 log.roll.jitter.hours=0`,
		change: "Segments roll without jitter, so that they are alike on all brokers. Remove the setting."},
	{treatment: Lost, names: `log.message.downconversion.enable=false`,
		change: "Like Kafka 4, the nodes do not serve clients that need message format 0 or 1. Upgrade clients of Kafka 0.10 and older."},
	{treatment: Lost, names: `transaction.partition.verification.enable=true`,
		change: "The nodes always refuse a batch for a partition that its producer has not added to the transaction. Upgrade clients that send such " +
			"batches."},
	{treatment: Lost, names: `transaction.two.phase.commit.enable=false`,
		change: "The nodes offer no two-phase commit. Turn it off in the producers."},
	{treatment: Lost, names: `offsets.retention.check.interval.ms=600000`,
		change: "Offsets are kept for half an hour beyond their retention. Lower offsets.retention.minutes if that is too long."},
	{treatment: Lost, names: `group.coordinator.rebalance.protocols=classic,consumer|consumer,classic|classic,consumer,share|classic,consumer,streams|classic,consumer,share,streams`,
		change: "The nodes always offer the protocols classic, consumer, share and streams. To avoid a protocol, set group.protocol in " +
			"the clients."},
	{treatment: Lost, names: `group.consumer.assignors=uniform,range|org.apache.kafka.coordinator.group.assignor.UniformAssignor,org.apache.kafka.coordinator.group.assignor.RangeAssignor`,
		change: "The nodes have the assignors uniform, which is the default, and range. Name one in group.remote.assignor, or use group.protocol=classic" +
			" with the client's own."},
	{treatment: Lost, names: `group.consumer.migration.policy=bidirectional`,
		change: "The nodes always let a consumer group migrate between the classic and consumer protocols. To prevent that, set " +
			"group.protocol in the consumers."},
	{treatment: Lost, names: `group.consumer.regex.refresh.interval.ms`,
		change: "The nodes match patterns again every 10 s. Remove the setting."},
	{treatment: Lost, names: `group.share.enable=true group.share.max.groups`,
		change: "The nodes always offer share groups, with 100,000 partitions for all of them together. Use ACLs to limit who can use a " +
			"share group."},
	{treatment: Lost, names: `group.share.assignors=simple|org.apache.kafka.coordinator.group.assignor.SimpleAssignor`,
		change: "The nodes have one assignor for share groups, which gives each partition at least two members. Remove the setting."},
	{treatment: Lost, names: `group.share.dlq.manager.class.name=org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager`,
		change: "The nodes write dead letters themselves, for each share group that names a topic for them. Remove the setting."},
	{treatment: Lost, names: `group.streams.assignors=sticky group.streams.rack.aware.assignment.tags group.streams.num.warmup.replicas=0
		group.streams.acceptable.recovery.lag group.streams.task.offset.interval.ms`,
		change: "The nodes have one assignor for streams groups, without client tags and warm-up tasks. Applications that need another can use " +
			"group.protocol=classic."},
	{treatment: Lost, names: `group.streams.topology.description.plugin.class`,
		change: "The nodes collect no descriptions of topologies. Call Topology.describe in the applications."},
	{treatment: Lost, names: `delegation.token.expiry.check.interval.ms delegation.token.expiry.time.ms delegation.token.master.key
		delegation.token.max.lifetime.ms delegation.token.secret.key`,
		change: "The nodes offer no delegation tokens, and only this broker knows the existing ones. Give their clients SCRAM users."},
	{treatment: Copied, names: `quota.window.num=11 quota.window.size.seconds=1`,
		change: "The nodes enforce producer_byte_rate, and allow ten seconds' worth at once; the other quotas keep these windows. Lower the rate if such" +
			" a burst is too much."},
	{treatment: Lost, names: `controller.quota.window.num=11 controller.quota.window.size.seconds=1`,
		change: "controller_mutation_rate is not enforced. Use ACLs to limit who creates and deletes topics."},
	{treatment: Access, harmless: comesWithKafka, names: `authorizer.class.name principal.builder.class`,
		change: "Copy the plug-in's jar and settings to the new brokers. It sees every client at its node's address. If an authorizer has no ACLs, set " +
			"broker.authorizer_has_acls to false. It must work with Kafka 4 and KRaft."},
	{treatment: Access, names: `sasl.oauthbearer.jwks.endpoint.url sasl.oauthbearer.token.endpoint.url`,
		change: "Kafka 4 does not start unless Java's property org.apache.kafka.sasl.oauthbearer.allowed.urls lists this URL. Set that in the new " +
			"brokers' KAFKA_OPTS."},
	{treatment: Access, harmless: comesWithKafka, names: `sasl.client.callback.handler.class sasl.login.callback.handler.class sasl.login.class sasl.oauthbearer.jwt.retriever.class
		sasl.oauthbearer.jwt.validator.class sasl.server.callback.handler.class`,
		change: "The new brokers get this setting: copy the plug-in's jar and its own settings to them."},
	{treatment: Own, harmless: comesWithKafka, names: `metric.reporters kafka.metrics.reporters`,
		change: "Each broker reports only itself, with its node as the only producer, and without consumer groups and clients' " +
			"telemetry. Give the new brokers the same setting, and read the nodes' /metrics too."},
	{treatment: Lost, names: `telemetry.max.bytes`,
		change: "The nodes accept no telemetry from clients. Read their metrics at the clients."},
	{treatment: Lost, names: `ssl.protocol=TLSv1.3|TLS`, change: tlsOfNodes},
	{treatment: Lost, names: `ssl.secure.random.implementation ssl.keymanager.algorithm=SunX509|PKIX`, change: tlsWithoutJava},
	{treatment: Lost, names: `ssl.allow.dn.changes=true ssl.allow.san.changes=true`,
		change: "A node accepts a new certificate regardless of the names in it. Check the names before you replace the certificate files."},
	{treatment: Lost, names: `node.id=1|-1 broker.id=1|-1`,
		change: "Clients see the ids of the nodes, from 1 up. Change scripts that name this broker by its id."},
	{treatment: Lost, names: `broker.rack`,
		change: "Clients see the rack of the node. Set node.rack in each node's lockstep.yaml."},
	{treatment: Lost, names: `replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector`,
		change: "A consumer reads from a node whose node.rack is its client.rack, or else from the leader. Set node.rack in each node's lockstep.yaml."},
	{treatment: Own, names: `control.plane.listener.name`,
		change: "The broker's new lines have no listener for its controller, and it would not start. Remove the setting before the restart."},
	{treatment: Lost, names: `unstable.api.versions.enable=false`,
		change: "The nodes offer no unstable versions of requests. Use released clients."},
}
