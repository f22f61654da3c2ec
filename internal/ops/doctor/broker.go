package doctor

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"

	"lockstep/internal/kafkaconfig"
	"lockstep/internal/ops/container"
	"lockstep/internal/ops/kafkaconf"
)

type Broker interface {
	// Describe returns which Kafka release the broker resembles.
	Describe(ctx context.Context) (string, error)
	// Nodes returns the host:port of each broker in the Metadata response, by id.
	Nodes(ctx context.Context) (map[int32]string, error)
	Settings(ctx context.Context, node int32) (map[string]string, error)
	// TopicSettings returns the named settings in effect for topics.
	TopicSettings(ctx context.Context, topics, settings []string) (map[string]map[string]string, error)
	// OwnQuotas returns the quotas for the connections of a user, by key.
	OwnQuotas(ctx context.Context, user string) (map[string]float64, error)
}

// settingRule checks one setting: isHarmful tests its value, and Finding is reported for a harmful value.
type settingRule struct {
	name      string
	isHarmful func(value string) bool
	Finding
}

func isNot(want string) func(string) bool { return func(v string) bool { return v != want } }

func is(want string) func(string) bool { return func(v string) bool { return v == want } }

func above(limit int64) func(string) bool {
	return func(v string) bool { n, err := strconv.ParseInt(v, 10, 64); return err == nil && n > limit }
}

func below(limit int64) func(string) bool {
	return func(v string) bool { n, err := strconv.ParseInt(v, 10, 64); return err == nil && n < limit }
}

// brokerRules returns the rules for the broker's settings. maxBatch is the size in bytes of the largest batch that clients may send.
func brokerRules(maxBatch int64) []settingRule {
	set := func(line string) string { return "set " + line + " in the broker's configuration file and restart it" }
	const allowInPolicy = "let the policy accept lockstep's user, or remove it from the broker's configuration file and restart the broker"
	return []settingRule{
		{"auto.create.topics.enable", is("true"), Finding{Severity: Warning,
			Why: "a direct client of the broker can create topics that no other node has", Next: set("auto.create.topics.enable=false")}},
		{"delete.topic.enable", is("false"), Finding{Severity: Error,
			Why:  "a damaged replica cannot be rebuilt from the others",
			Next: "to protect topics from clients, set topics.delete_topic_enable: false on all nodes; then " + set("delete.topic.enable=true")}},
		{"offsets.topic.replication.factor", above(1), Finding{Severity: Error,
			Why:  "a single broker cannot create __consumer_offsets, and consumer groups wait forever",
			Next: set("offsets.topic.replication.factor=1")}},
		{"transaction.state.log.replication.factor", above(1), Finding{Severity: Warning,
			Why:  "a single broker cannot create __transaction_state, and keeps trying when a transactional producer needs it",
			Next: set("transaction.state.log.replication.factor=1")}},
		{kafkaconfig.MinInSyncReplicas, above(1), Finding{Severity: Error,
			Why:  "a single broker refuses every write with acks=all, also to its own __consumer_offsets",
			Next: set("min.insync.replicas=1")}},
		{"log.message.timestamp.type", isNot("CreateTime"), Finding{Severity: Warning,
			Why:  "if a replicated topic loses its own message.timestamp.type, the broker replaces the timestamps of committed records",
			Next: set("log.message.timestamp.type=CreateTime")}},
		{kafkaconfig.CompressionType, isNot("producer"), Finding{Severity: Warning,
			Why: "if a replicated topic loses its own compression.type, the broker recompresses its batches, " +
				"and the replica is quarantined",
			Next: set("compression.type=producer")}},
		{"log.message.format.version", isPreBatchFormat, Finding{Severity: Error, Why: whyOldFormat,
			Next: "remove it from the broker's configuration file, raise inter.broker.protocol.version to the broker's release, and restart it"}},
		{"create.topic.policy.class.name", isNot(""), Finding{Severity: Warning,
			Why:  "the policy may refuse topics that lockstep creates on the broker, which then has no replica of them",
			Next: allowInPolicy}},
		{"alter.config.policy.class.name", isNot(""), Finding{Severity: Warning,
			Why: "the policy may refuse the topic configs that keep the broker from changing committed batches", Next: allowInPolicy}},
		{"max.connections.per.ip", below(math.MaxInt32), Finding{Severity: Warning,
			Why: "the broker sees every client at this node's address, so the limit counts all clients together, " +
				"unless an override names that address",
			Next: "remove it from the broker's configuration file and from its dynamic configs; limits.max_connections bounds this node's clients"}},
		{"socket.request.max.bytes", below(maxBatch + 1<<20), Finding{Severity: Error,
			Why:  "the largest batch that this node accepts does not fit into a request to the broker",
			Next: set("socket.request.max.bytes=104857600") + ", or lower raft.max_entry_bytes on all nodes"}},
		{"socket.request.max.bytes", func(v string) bool { return !below(maxBatch+1<<20)(v) && below(31<<20)(v) }, Finding{Severity: Warning,
			Why:  "unless raft.max_entry_bytes is set, topics may have batches of 30 MiB, which this broker could not accept",
			Next: set("socket.request.max.bytes=104857600")}},
	}
}

// brokerChecks returns the checks of the broker. bootstrap is its address, and user is the node's login or empty. advertised are the
// node's own client addresses.
func brokerChecks(b Broker, bootstrap, user string, advertised []string, maxBatch int64) []Check {
	return []Check{
		{"broker", func(ctx context.Context) []Finding {
			kind, err := b.Describe(ctx)
			if err != nil {
				return []Finding{{Severity: Error, What: fmt.Sprintf("no Kafka broker responds at %s: %v", bootstrap, err),
					Why: "this node cannot serve clients without its broker", Next: "start the broker, and read its journal if it does not start; if it runs at another address, follow the findings on its file, " +
						"or else correct broker.bootstrap_server"}}
			}
			return ok("%s responds at %s", kind, bootstrap)
		}},
		{"broker's settings", func(ctx context.Context) []Finding { return settingFindings(ctx, b, maxBatch) }},
		{"quotas", func(ctx context.Context) []Finding { return quotaFindings(ctx, b, user) }},
		{"bypassing the node", func(ctx context.Context) []Finding { return bypassFindings(ctx, b, advertised) }},
	}
}

func settingFindings(ctx context.Context, b Broker, maxBatch int64) (out []Finding) {
	nodes, err := b.Nodes(ctx)
	if err != nil {
		return unknown(startBrokerAdvice, "the broker cannot be queried: %v", err)
	}
	if len(nodes) > 1 {
		return []Finding{{Severity: Error, What: fmt.Sprintf("the broker belongs to a cluster of %d", len(nodes)),
			Why:  "the other brokers of that cluster can change topics without this node",
			Next: "put every node in front of a broker of its own"}}
	}
	for id := range nodes {
		settings, err := b.Settings(ctx, id)
		if err != nil {
			return unknown("check them in the broker's configuration file", "the broker does not return its settings: %v", err)
		}
		for _, s := range brokerRules(maxBatch) {
			if v, reported := settings[s.name]; reported && s.isHarmful(v) {
				f := s.Finding
				f.What = fmt.Sprintf("%s is %s", s.name, v)
				f.setting = s.name
				out = append(out, f)
			}
		}
	}
	if out == nil {
		return ok("no setting causes a problem")
	}
	return out
}

// quotaFindings reports quotas that apply to the node's own connection, because they throttle the writes of all clients together.
func quotaFindings(ctx context.Context, b Broker, user string) (out []Finding) {
	found, err := b.OwnQuotas(ctx, user)
	if err != nil {
		return unknown("check them with kafka-configs --describe --entity-type users, and clients", "the broker does not return its quotas: %v", err)
	}
	for _, key := range slices.Sorted(maps.Keys(found)) {
		out = append(out, Finding{Severity: Warning, What: fmt.Sprintf("%s is %g for lockstep's own connection", key, found[key]),
			Why:  "the broker slows down the writes of all clients together, and the node's Raft log fills up",
			Next: "remove the quota of " + cmp.Or(user, "ANONYMOUS") + ", or let lockstep authenticate as a user without one"})
	}
	if out == nil {
		return ok("no quota applies to lockstep's own connection")
	}
	return out
}

// bypassFindings reports whether clients on other machines can write to the broker directly. Such records are not replicated, and the
// node then quarantines its replica.
func bypassFindings(ctx context.Context, b Broker, advertised []string) []Finding {
	nodes, err := b.Nodes(ctx)
	if err != nil {
		return unknown(startBrokerAdvice, "the broker cannot be queried: %v", err)
	}
	for _, addr := range nodes {
		if slices.Contains(advertised, addr) {
			return []Finding{{Severity: Error, What: "the broker advertises " + addr + ", which is where clients reach this node",
				Why: "the broker and the node cannot share it", Next: "give the broker's advertised.listeners another port, on loopback"}}
		}
		// In the Compose files from lockstep init, this host name is on a private network that only the node shares.
		if isLoopback(addr) || strings.HasPrefix(addr, container.BrokerHost+":") {
			continue
		}
		return []Finding{{Severity: Warning, What: "the broker advertises " + addr + ", which other machines may reach",
			Why:  "records that are written to that address bypass lockstep: they exist on one node only, which then quarantines the topic",
			Next: "bind the broker's listeners to loopback, or block other machines by a firewall or ACLs"}}
	}
	return ok("the broker advertises itself to this machine only")
}

func isLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	return err == nil && kafkaconf.IsLoopback(host)
}
