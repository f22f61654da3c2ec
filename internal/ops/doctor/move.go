package doctor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/sys/progress"
	"lockstep/kafkawire"
)

// Move describes a broker that still serves clients directly, and is about to be put behind a node.
type Move struct {
	Broker    MovedBroker
	ClusterID string // cluster.id

	Topics  []MovedTopic
	Reading time.Duration // of the last pass over all topics, which read what was new
	Unsaved error         // why the node will not know what was read

	CopyRate      int64 // recovery.copy_bytes_per_second
	WriteSegments bool  // recovery.write_segments
	MaxPartitions int
	MaxBatchBytes int64 // that the node accepts from a client
	// Transactions is transactions.enabled, and KeyFile says that scram.key_file is set.
	Transactions, KeyFile bool
	User                  string // by which the node will log in

	// NewClusterFile is the marker file that lets the node bootstrap a cluster whatever its broker holds; "" if it exists.
	NewClusterFile string
	HasPeers       bool

	// CutOff returns why lockstep cut-off would fail. It is nil where that command cannot be used. WillCutOff is doctor --cut-off.
	CutOff      func(ctx context.Context) error
	WillCutOff  bool
	InContainer bool // the broker is moved by move.sh

	// Profile examines how the broker differs from Kafka.
	Profile func(ctx context.Context) (*broker.Profile, error)
}

// MovedBroker queries that broker.
type MovedBroker interface {
	UserLister
	TransactionalBroker
	Broker
	ClusterID(ctx context.Context) (string, error)
	GroupsByProtocol(ctx context.Context) (map[string][]string, error)
	AllOffsets(ctx context.Context) (map[string][]broker.GroupOffset, error)
}

// MovedTopic is the result of scanning one of the broker's topics.
type MovedTopic struct {
	Name       string
	Partitions int
	Bytes      int64
	Batches    int64
	Fillers    int64               // offsets that no record has
	Config     map[string]string   // topic-level configs
	Problem    string              // why it cannot be adopted
	Cause      foreigntopics.Cause // of Problem
	Err        error               // why it could not be read

	Transactions, Open bool // it has had transactions; a transaction is open now
}

// longPause is the outage after which clients with default settings start to fail requests.
const longPause = 20 * time.Second

// moveChecks report what blocks the move, and what clients will notice.
func moveChecks(m *Move) []Check {
	return []Check{
		{"topics to adopt", func(context.Context) []Finding { return m.topics() }},
		{"time to copy", func(context.Context) []Finding { return m.copyTime() }},
		{segmentsCheckName, func(context.Context) []Finding { return m.segments() }},
		{"earlier cluster", func(context.Context) []Finding { return m.earlierCluster() }},
		{"transactions", m.transactions},
		{"commits at the restart", m.commitsAtShutdown},
		{"hanging transactions", m.hangingTransactions},
		{"cluster id", m.clusterID},
		{"consumer groups", m.groups},
		{"SCRAM users", m.users},
		{"quotas", m.quotas},
	}
}

func (m *Move) topics() (out []Finding) {
	for i := range m.Topics {
		out = append(out, m.obstacles(&m.Topics[i])...)
	}
	return append(out, m.pause())
}

const (
	// assumedOpening is how long a node is assumed to need for each partition, apart from reading it.
	assumedOpening = 5 * time.Millisecond
	// assumedAdopting is the same for each topic, whose configs the broker changes one after the other.
	assumedAdopting = 50 * time.Millisecond
	// readInLongPause is about how many bytes a node reads in longPause.
	readInLongPause = 2 << 30
)

// pause forecasts how much longer than the broker's restart clients wait.
func (m *Move) pause() Finding {
	var bytes int64
	wait := m.Reading
	for _, t := range m.Topics {
		bytes += t.Bytes
		wait += assumedAdopting + time.Duration(t.Partitions)*assumedOpening
	}

	read := fmt.Sprintf("%s with %d MiB", topics(len(m.Topics)), bytes>>20)
	if m.Unsaved != nil {
		severity := Warning
		if bytes > readInLongPause { // only an error stops lockstep migrate and move.sh
			severity = Error
		}
		return Finding{Severity: severity, Pause: wait, What: fmt.Sprintf("%s, read but not saved for the node: %v", read, m.Unsaved),
			Why: "the node would read every record again while clients wait", Next: "remove that cause, and run doctor again, as root or as the node's user"}
	}

	f := Finding{Severity: OK, Pause: wait, What: fmt.Sprintf("%s, read in advance: if the broker restarts now, clients wait about %s longer than "+
		"the restart takes; if it restarts later, run doctor again just before, which reads "+
		"only what is new", read, progress.Estimate(wait.Seconds()))}
	if wait > longPause {
		f.Severity = Warning
		f.Why = "the node reads the new records and opens each partition before it serves clients; producers fail records that are not " +
			"sent within delivery.timeout.ms"
		f.Next = "choose a quiet hour, or delete topics that nobody needs, or raise the clients' timeouts"
	}
	return f
}

func (m *Move) obstacles(t *MovedTopic) (out []Finding) {
	const waits = "the topic would not be adopted, and its clients would wait"
	add := func(s Severity, what, why, next string) {
		out = append(out, Finding{Severity: s, What: "topic " + t.Name + ": " + what, Why: why, Next: next})
	}
	switch {
	case t.Err != nil:
		add(Error, fmt.Sprintf("it cannot be read: %v", t.Err), "doctor cannot tell whether anything blocks "+
			"its adoption", "run doctor again, with --command-config of a super user")
	case t.Partitions > m.MaxPartitions:
		add(Error, fmt.Sprintf("it has %d partitions, above %d", t.Partitions, m.MaxPartitions), waits, "copy it to a topic with fewer "+
			"partitions, and delete the original")
	case t.Cause == foreigntopics.CauseGap:
		add(Error, t.Problem, waits, "if it was compacted once, set cleanup.policy=compact,delete; or delete the records up to its last offset gap with kafka-delete-records.sh")
	case t.Cause == foreigntopics.CauseHangingTransaction:
		add(Error, t.Problem, waits, "upgrade the broker to 2.8 or later, or copy the topic to a new one with read_uncommitted")
	case t.Problem != "":
		add(Error, t.Problem, waits, "delete the records up to that offset with kafka-delete-records.sh, or copy the topic to a new one")
	}
	if format := t.Config["message.format.version"]; isPreBatchFormat(format) {
		add(Error, "its message.format.version is "+format, oldFormat, "remove that config with kafka-configs.sh")
	} else if t.Config["remote.storage.enable"] == "true" {
		add(Error, "it has tiered storage", "each broker keeps all records on its own disk", "set remote.storage.enable=false with remote.log.delete.on.disable=true, which deletes the remote records, or copy the topic to a new one")
	}
	if most, err := strconv.ParseInt(t.Config[kafkaconfig.MaxMessageBytes], 10, 64); err == nil && most > m.MaxBatchBytes {
		add(Warning, fmt.Sprintf("max.message.bytes is %d, and the node takes batches of %d", most, m.MaxBatchBytes),
			"producers of larger batches would be refused", "keep producers below the node's limit with max.request.size; or, if it is "+
				"below 30MiB, raise raft.max_entry_bytes and limits.max_frame_bytes on all nodes")
	}
	return out
}

func (m *Move) earlierCluster() []Finding {
	const why = "the node cannot distinguish this from a lost data_dir, and clients would wait"
	switch i := slices.IndexFunc(m.Topics, func(t MovedTopic) bool { return broker.HasPermissive(t.Config) }); {
	case m.NewClusterFile == "":
		return ok("the node is told that there is none")
	case i >= 0:
		return []Finding{{Severity: Error, What: "topic " + m.Topics[i].Name + " has the configs that Lockstep gives its topics", Why: why,
			Next: "if no node of that cluster has state any more, create the empty file " + m.NewClusterFile}}
	case len(m.Topics) == 0 && m.HasPeers:
		return []Finding{{Severity: Warning, What: "the broker has no topics", Why: why + " until all nodes run",
			Next: "start the other nodes too, or create the empty file " + m.NewClusterFile}}
	}
	return ok("no topic has the configs of one")
}

func (m *Move) transactions(ctx context.Context) []Finding {
	var used, open []string
	for _, t := range m.Topics {
		if t.Transactions {
			used = append(used, t.Name)
		}
		if t.Open {
			open = append(open, t.Name)
		}
	}
	unable := ""
	if len(used) > 0 && m.Transactions {
		if p, err := m.Profile(ctx); err == nil && p.Transactions.Examined { // else the profile's own check says why not
			unable = p.Transactions.Reason
		}
	}
	switch {
	case unable != "":
		return []Finding{{Severity: Error, What: "the broker cannot hold the cluster's transactions, because " + unable + "; and these topics have some: " + firstNames(used),
			Why:  "a node with such a broker serves no partition that has had a transaction",
			Next: "remove that cause; or copy these topics to new ones with read_committed and without transactions, and delete them"}}
	case len(used) > 0 && !m.Transactions:
		return []Finding{{Severity: Error, What: "transactions.enabled is false, and these topics have transactions: " + firstNames(used),
			Why: "their producers would be refused", Next: "set transactions.enabled to true on all nodes"}}
	case len(open) > 0:
		return []Finding{{Severity: Warning, What: "a transaction is open in " + firstNames(open),
			Why:  "a transaction that is open at the restart is aborted: its commit fails, and its producer must abort it before it can continue",
			Next: "make sure that the application repeats an aborted transaction; stop Flink with a savepoint"}}
	}
	return ok("none is open now")
}

func (m *Move) clusterID(ctx context.Context) []Finding {
	switch id, err := m.Broker.ClusterID(ctx); {
	case err != nil:
		return unknown("compare cluster.id with the broker's meta.properties", "the broker cannot be queried: %v", err)
	case id != "" && id != m.ClusterID:
		return []Finding{{Severity: Warning, What: fmt.Sprintf("the broker's is %q, and cluster.id is %q", id, m.ClusterID),
			Why: "running clients see the cluster id change, and tools treat the cluster as a " +
				"different one", Next: "set cluster.id to the broker's cluster id on all nodes"}}
	}
	return ok("clients see the same as before")
}

func (m *Move) groups(ctx context.Context) []Finding {
	groups, err := m.Broker.GroupsByProtocol(ctx)
	if err != nil {
		return unknown("list them with kafka-groups.sh", "the broker does not return them: %v", err)
	}
	n := 0
	for _, names := range groups {
		n += len(names)
	}
	out := ok("%d continue at their committed offsets; their members join again", n)
	if len(groups["share"]) > 0 {
		out = append(out, m.shareGroups(ctx, slices.Sorted(slices.Values(groups["share"])))...)
	}
	return out
}

func (m *Move) shareGroups(ctx context.Context, names []string) []Finding {
	out := []Finding{{Severity: Warning, What: fmt.Sprintf("these are share groups: %q", firstNames(names)),
		Why:  "by default Java's share consumer locks max.poll.records on each node; with three, locks can expire before their records are polled, and those run twice",
		Next: "set share.acquire.mode=record_limit in their consumers, or keep three polls within share.record.lock.duration.ms"}}
	offsets, err := m.Broker.AllOffsets(ctx)
	if err != nil {
		return append(out, unknown("describe them with kafka-share-groups.sh", "the broker does not return the offsets of share groups: %v", err)...)
	}
	for _, topic := range slices.Sorted(maps.Keys(offsets)) {
		for _, d := range broker.ShareDoubts(offsets[topic]) {
			out = append(out, Finding{Severity: Warning, What: "topic " + topic + ", if it were adopted now: " + strings.Join(d.Lines(), "; "),
				Why: "only a lag of 0 tells which records are done", Next: "stop the producers before the migration, and let the consumers finish"})
		}
	}
	return out
}

func (m *Move) users(ctx context.Context) []Finding {
	users, err := m.Broker.Users(ctx)
	if errors.Is(err, broker.ErrUnsupported) {
		return m.unlistedUsers(ctx)
	} else if err != nil {
		return unknown("list them with kafka-configs.sh --describe --entity-type users", "the broker does not return them: %v", err)
	}
	var names []string
	for _, u := range slices.DeleteFunc(users, func(u kafkawire.User) bool { return u.Name == m.User }) {
		names = append(names, u.String())
	}
	slices.Sort(names)
	if len(names) == 0 {
		return ok("the broker has none")
	}
	f := Finding{Severity: Warning, What: "only this broker has " + firstNames(names),
		Why:  "Kafka does not reveal passwords, so these users can log in on this node, but not on the nodes that join",
		Next: "when this node runs, and before others join, set the same passwords through it with kafka-configs.sh"}
	if !m.KeyFile {
		f.Next = "set scram.key_file on all nodes; " + f.Next
	}
	return []Finding{f}
}

// settingsAtRestart checks the running broker's settings, except for those that init overrides at the next restart.
func settingsAtRestart(b Broker, maxMessage int64) Check {
	return Check{"broker's settings", func(ctx context.Context) (out []Finding) {
		for _, f := range brokerSettings(ctx, b, maxMessage) {
			if !slices.Contains(writtenByInit, f.setting) {
				out = append(out, f)
			}
		}
		if out == nil {
			return ok("they cause no problem, with the lines of lockstep init")
		}
		return out
	}}
}

// writtenByInit are the settings that lockstep init puts into the broker's file.
var writtenByInit = []string{"auto.create.topics.enable", "delete.topic.enable", "min.insync.replicas", "offsets.topic.replication.factor",
	"transaction.state.log.replication.factor", "max.connections.per.ip", "socket.request.max.bytes"}
