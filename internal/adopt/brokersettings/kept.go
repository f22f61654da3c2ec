package brokersettings

// kept lists the settings that behave the same for clients behind a node, or whose changes other code reports.
var kept = []row{
	// node.go turns these into settings of the nodes.
	{treatment: Node, names: `auto.create.topics.enable connections.max.idle.ms delete.topic.enable max.connections`},
	// size.go adjusts the nodes' size limits to these.
	{treatment: Copied, names: `message.max.bytes socket.request.max.bytes`},
	// The nodes take over the listeners. Package setup does that, and reports what it cannot preserve.
	{treatment: Node, names: `listeners advertised.listeners host.name port advertised.host.name advertised.port
		listener.security.protocol.map inter.broker.listener.name security.inter.broker.protocol
		sasl.mechanism.inter.broker.protocol ssl.client.auth ssl.key.password ssl.keystore.certificate.chain ssl.keystore.key
		ssl.keystore.location ssl.keystore.password ssl.keystore.type ssl.truststore.certificates ssl.truststore.location
		ssl.truststore.password ssl.truststore.type`},
	// The nodes read these from their brokers, for topics, consumer groups and transactions.
	{treatment: Copied, names: `compression.gzip.level compression.lz4.level compression.type compression.zstd.level default.replication.factor num.partitions
		log.cleanup.policy log.cleaner.delete.retention.ms log.cleaner.max.compaction.lag.ms log.cleaner.min.cleanable.ratio
		log.cleaner.min.compaction.lag.ms log.flush.interval.messages log.flush.interval.ms log.flush.scheduler.interval.ms
		log.index.interval.bytes log.index.size.max.bytes log.local.retention.bytes log.local.retention.ms
		log.message.timestamp.after.max.ms log.message.timestamp.before.max.ms log.message.timestamp.type log.preallocate
		log.retention.bytes log.retention.check.interval.ms log.retention.hours log.retention.minutes log.retention.ms log.roll.hours
		log.roll.ms log.segment.delete.delay.ms transaction.max.timeout.ms group.initial.rebalance.delay.ms group.max.session.timeout.ms
		group.max.size group.min.session.timeout.ms group.consumer.assignment.interval.ms group.consumer.heartbeat.interval.ms
		group.consumer.max.size group.consumer.session.timeout.ms group.share.assignment.interval.ms group.share.delivery.count.limit
		group.share.heartbeat.interval.ms group.share.max.share.sessions group.share.max.size group.share.partition.max.record.locks
		group.share.record.lock.duration.ms group.share.session.timeout.ms group.streams.assignment.interval.ms
		group.streams.heartbeat.interval.ms group.streams.initial.rebalance.delay.ms group.streams.max.size
		group.streams.num.standby.replicas group.streams.session.timeout.ms offsets.retention.minutes`},
	// The nodes add these to a transaction's timeout, and to the expiry of its id.
	{treatment: Copied, names: `transaction.abort.timed.out.transaction.cleanup.interval.ms
		transaction.remove.expired.transaction.cleanup.interval.ms`},
	// ForKafka4 turns this into its two successors.
	{treatment: Node, names: `log.message.timestamp.difference.max.ms`},
	// A broker does not start if the values above are outside these bounds. They bound group configs too.
	{treatment: Copied, names: `group.consumer.max.assignment.interval.ms group.consumer.max.heartbeat.interval.ms group.consumer.max.session.timeout.ms
		group.consumer.min.assignment.interval.ms group.consumer.min.heartbeat.interval.ms group.consumer.min.session.timeout.ms
		group.share.max.assignment.interval.ms group.share.max.delivery.count.limit group.share.max.heartbeat.interval.ms
		group.share.max.partition.max.record.locks group.share.max.record.lock.duration.ms group.share.max.session.timeout.ms
		group.share.min.assignment.interval.ms group.share.min.delivery.count.limit group.share.min.heartbeat.interval.ms
		group.share.min.partition.max.record.locks group.share.min.record.lock.duration.ms group.share.min.session.timeout.ms
		group.streams.max.assignment.interval.ms group.streams.max.heartbeat.interval.ms group.streams.max.session.timeout.ms
		group.streams.max.standby.replicas group.streams.min.assignment.interval.ms group.streams.min.heartbeat.interval.ms
		group.streams.min.session.timeout.ms`},
	// The nodes read these from their brokers, for dead letters.
	{treatment: Copied, names: `errors.deadletterqueue.auto.create.topics.enable errors.deadletterqueue.topic.name.prefix`},
	// Each broker compacts its own logs.
	{treatment: Copied, names: `log.cleaner.enable`},
	// Settings of a broker's process and its KRaft controller.
	{treatment: Own, names: `process.roles sasl.mechanism.controller.protocol controller.listener.names controller.performance.always.log.threshold.ms
		controller.performance.sample.period.ms controller.quorum.append.linger.ms controller.quorum.auto.join.enable
		controller.quorum.bootstrap.servers controller.quorum.election.backoff.max.ms controller.quorum.election.timeout.ms
		controller.quorum.fetch.max.bytes controller.quorum.fetch.snapshot.max.bytes controller.quorum.fetch.timeout.ms
		controller.quorum.request.timeout.ms controller.quorum.retry.backoff.ms controller.quorum.voters controller.socket.timeout.ms
		metadata.log.dir metadata.log.max.record.bytes.between.snapshots metadata.log.max.snapshot.interval.ms metadata.log.segment.bytes
		metadata.log.segment.min.bytes metadata.log.segment.ms metadata.max.idle.interval.ms metadata.max.retention.bytes
		metadata.max.retention.ms internal.metadata.delete.delay.millis internal.metadata.log.segment.bytes
		internal.metadata.max.batch.size.in.bytes broker.heartbeat.interval.ms broker.session.timeout.ms
		initial.broker.registration.timeout.ms server.max.startup.time.ms early.start.listeners
		controlled.shutdown.enable controlled.shutdown.max.retries controlled.shutdown.retry.backoff.ms unstable.feature.versions.enable
		inter.broker.protocol.version log.message.format.version request.timeout.ms socket.connection.setup.timeout.max.ms
		socket.connection.setup.timeout.ms ssl.endpoint.identification.algorithm`},
	// The broker still authenticates and authorizes each client.
	{treatment: Access, names: `super.users allow.everyone.if.no.acl.found ssl.principal.mapping.rules connections.max.reauth.ms
		connection.failed.authentication.delay.ms config.providers sasl.enabled.mechanisms sasl.jaas.config sasl.kerberos.kinit.cmd
		sasl.kerberos.min.time.before.relogin sasl.kerberos.principal.to.local.rules sasl.kerberos.service.name
		sasl.kerberos.ticket.renew.jitter sasl.kerberos.ticket.renew.window.factor sasl.login.connect.timeout.ms
		sasl.login.read.timeout.ms sasl.login.refresh.buffer.seconds sasl.login.refresh.min.period.seconds
		sasl.login.refresh.window.factor sasl.login.refresh.window.jitter sasl.login.retry.backoff.max.ms sasl.login.retry.backoff.ms
		sasl.oauthbearer.allow.unverified.audience sasl.oauthbearer.allow.unverified.issuer
		sasl.oauthbearer.assertion.algorithm sasl.oauthbearer.assertion.claim.aud sasl.oauthbearer.assertion.claim.exp.seconds
		sasl.oauthbearer.assertion.claim.iss sasl.oauthbearer.assertion.claim.jti.include sasl.oauthbearer.assertion.claim.nbf.seconds
		sasl.oauthbearer.assertion.claim.sub sasl.oauthbearer.assertion.file sasl.oauthbearer.assertion.private.key.file
		sasl.oauthbearer.assertion.private.key.passphrase sasl.oauthbearer.assertion.template.file
		sasl.oauthbearer.client.credentials.client.id sasl.oauthbearer.client.credentials.client.secret
		sasl.oauthbearer.clock.skew.seconds sasl.oauthbearer.expected.audience sasl.oauthbearer.expected.issuer
		sasl.oauthbearer.jwks.endpoint.refresh.ms sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms
		sasl.oauthbearer.jwks.endpoint.retry.backoff.ms sasl.oauthbearer.scope
		sasl.oauthbearer.scope.claim.name sasl.oauthbearer.sub.claim.name sasl.server.max.receive.size`},
	// A broker's disks, threads and metrics.
	{treatment: Own, names: `log.dir log.dirs log.dir.failure.timeout.ms cordoned.log.dirs log.cleaner.backoff.ms log.cleaner.dedupe.buffer.size
		log.cleaner.io.buffer.load.factor log.cleaner.io.buffer.size log.cleaner.io.max.bytes.per.second log.cleaner.threads
		log.flush.offset.checkpoint.interval.ms log.flush.start.offset.checkpoint.interval.ms log.initial.task.delay.ms background.threads
		num.io.threads num.network.threads num.recovery.threads.per.data.dir queued.max.requests
		delete.records.purgatory.purge.interval.requests fetch.purgatory.purge.interval.requests
		producer.purgatory.purge.interval.requests share.fetch.purgatory.purge.interval.requests metrics.num.samples
		metrics.recording.level metrics.sample.window.ms kafka.metrics.polling.interval.secs auto.include.jmx.reporter`},
	// Replication between brokers, which a single one does not have.
	{treatment: Idle, names: `replica.fetch.backoff.ms replica.fetch.max.bytes replica.fetch.min.bytes replica.fetch.response.max.bytes
		replica.fetch.wait.max.ms replica.high.watermark.checkpoint.interval.ms replica.lag.time.max.ms
		replica.socket.receive.buffer.bytes replica.socket.timeout.ms replication.quota.window.num replication.quota.window.size.seconds
		num.replica.alter.log.dirs.threads num.replica.fetchers alter.log.dirs.replication.quota.window.num
		alter.log.dirs.replication.quota.window.size.seconds leader.imbalance.check.interval.seconds
		leader.imbalance.per.broker.percentage unclean.leader.election.interval.ms eligible.leader.replicas.enable
		follower.fetch.last.tiered.offset.enable`},
	// Internals of the broker's coordinators, which the nodes replace.
	{treatment: Idle, names: `offsets.commit.required.acks offsets.commit.timeout.ms offsets.load.buffer.size offsets.topic.compression.codec
		offsets.topic.num.partitions offsets.topic.replication.factor offsets.topic.segment.bytes group.coordinator.append.linger.ms
		group.coordinator.background.threads group.coordinator.cached.buffer.max.bytes group.coordinator.new.enable
		group.coordinator.threads transaction.state.log.load.buffer.size transaction.state.log.min.isr
		transaction.state.log.num.partitions transaction.state.log.replication.factor transaction.state.log.segment.bytes
		add.partitions.to.txn.retry.backoff.max.ms add.partitions.to.txn.retry.backoff.ms producer.id.expiration.check.interval.ms`},
	// Read only by tiered storage (reported under remote.log.storage.system.enable) and the broker's share coordinator.
	{treatment: Idle, names: `remote.fetch.max.wait.ms remote.list.offsets.request.timeout.ms remote.log.index.file.cache.total.size.bytes
		remote.log.index.file.cache.ttl.ms remote.log.manager.copier.thread.pool.size remote.log.manager.copy.max.bytes.per.second
		remote.log.manager.copy.quota.window.num remote.log.manager.copy.quota.window.size.seconds
		remote.log.manager.expiration.thread.pool.size remote.log.manager.fetch.max.bytes.per.second
		remote.log.manager.fetch.quota.window.num remote.log.manager.fetch.quota.window.size.seconds
		remote.log.manager.follower.thread.pool.size remote.log.manager.task.interval.ms remote.log.manager.task.retry.backoff.max.ms
		remote.log.manager.task.retry.backoff.ms remote.log.manager.task.retry.jitter remote.log.manager.thread.pool.size
		remote.log.metadata.custom.metadata.max.bytes remote.log.metadata.manager.class.name remote.log.metadata.manager.class.path
		remote.log.metadata.manager.impl.prefix remote.log.metadata.manager.listener.name remote.log.reader.max.pending.tasks
		remote.log.reader.threads remote.log.storage.manager.class.name remote.log.storage.manager.class.path
		remote.log.storage.manager.impl.prefix share.coordinator.append.linger.ms share.coordinator.cached.buffer.max.bytes
		share.coordinator.cold.partition.snapshot.interval.ms share.coordinator.load.buffer.size
		share.coordinator.snapshot.update.records.per.snapshot share.coordinator.state.topic.compression.codec
		share.coordinator.state.topic.min.isr share.coordinator.state.topic.num.partitions share.coordinator.state.topic.prune.interval.ms
		share.coordinator.state.topic.replication.factor share.coordinator.state.topic.segment.bytes share.coordinator.threads
		share.coordinator.write.timeout.ms group.share.initialize.retry.interval.ms group.share.persister.class.name`},
	// When tiered storage uploads, on which thread an assignor runs, and the bounds of configs that the nodes do not have.
	{treatment: Idle, names: `log.remote.copy.lag.bytes log.remote.copy.lag.ms group.consumer.assignor.offload.enable
		group.share.assignor.offload.enable group.streams.assignor.offload.enable group.streams.max.warmup.replicas
		group.streams.min.task.offset.interval.ms`},
	// Only a broker with ZooKeeper reads these. It keeps them, and the new brokers have KRaft.
	{treatment: Own, names: `zookeeper.clientCnxnSocket zookeeper.connect zookeeper.connection.timeout.ms zookeeper.max.in.flight.requests
		zookeeper.metadata.migration.enable zookeeper.metadata.migration.min.batch.size zookeeper.session.timeout.ms zookeeper.set.acl zookeeper.sync.time.ms
		zookeeper.ssl.cipher.suites zookeeper.ssl.client.enable zookeeper.ssl.crl.enable zookeeper.ssl.enabled.protocols
		zookeeper.ssl.endpoint.identification.algorithm zookeeper.ssl.keystore.location zookeeper.ssl.keystore.password
		zookeeper.ssl.keystore.type zookeeper.ssl.ocsp.enable zookeeper.ssl.protocol zookeeper.ssl.truststore.location
		zookeeper.ssl.truststore.password zookeeper.ssl.truststore.type password.encoder.cipher.algorithm password.encoder.iterations
		password.encoder.key.length password.encoder.keyfactory.algorithm password.encoder.old.secret password.encoder.secret
		broker.id.generation.enable reserved.broker.max.id`},
}
