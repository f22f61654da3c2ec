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

// Migration describes a broker that still serves clients directly, and is about to be put behind a node.
type Migration struct {
	Broker    MigratingBroker
	ClusterID string // cluster.id

	Topics       []ScannedTopic
	LastPassTime time.Duration // how long the scan's last pass took, which read only the new records
	SaveErr      error         // why the scan could not be saved for the node

	CopyRate      int64 // recovery.copy_bytes_per_second
	WriteSegments bool  // recovery.write_segments
	MaxPartitions int
	MaxBatchBytes int64 // the largest batch that the node accepts from a client
	// TransactionsEnabled is transactions.enabled. HasKeyFile is true if scram.key_file is set.
	TransactionsEnabled, HasKeyFile bool
	User                            string // the user as which the node will log in

	// NewClusterFile is the path of the file that confirms that no earlier cluster is left. It is "" if the file already exists.
	NewClusterFile string
	HasPeers       bool

	// CheckCutOff returns why lockstep cut-off, which disconnects the clients before it stops the broker, would fail. It is nil where that
	// command cannot be used. WillCutOff is doctor's flag --cut-off.
	CheckCutOff func(ctx context.Context) error
	WillCutOff  bool
	InContainer bool // move.sh performs the migration

	// Profile examines how the broker differs from Kafka.
	Profile func(ctx context.Context) (*broker.Profile, error)
}

// MigratingBroker queries the broker that is being migrated.
type MigratingBroker interface {
	UserLister
	TransactionalBroker
	Broker
	ClusterID(ctx context.Context) (string, error)
	GroupsByProtocol(ctx context.Context) (map[string][]string, error)
	AllOffsets(ctx context.Context) (map[string][]broker.GroupOffset, error)
}

// ScannedTopic is the result of scanning one of the broker's topics.
type ScannedTopic struct {
	Name       string
	Partitions int
	Bytes      int64
	Batches    int64
	Fillers    int64               // how many offsets have no record, for example after compaction
	Config     map[string]string   // topic-level configs
	Problem    string              // why the topic cannot be adopted
	Cause      foreigntopics.Cause // the category of Problem
	Err        error               // why the topic could not be read

	HadTransactions, HasOpenTransaction bool
}

// longPause is the outage after which clients with default settings start to fail requests.
const longPause = 20 * time.Second

// migrationChecks report what blocks the migration, and what clients will notice.
func migrationChecks(m *Migration) []Check {
	return []Check{
		{"topics to adopt", func(context.Context) []Finding { return m.checkTopics() }},
		{"time to copy", func(context.Context) []Finding { return m.checkCopyTime() }},
		{segmentsCheckName, func(context.Context) []Finding { return m.checkSegmentFiles() }},
		{"earlier cluster", func(context.Context) []Finding { return m.checkEarlierCluster() }},
		{"transactions", m.checkTransactions},
		{"commits at the restart", m.checkCommitsAtShutdown},
		{"hanging transactions", m.checkHangingTransactions},
		{"cluster id", m.checkClusterID},
		{"consumer groups", m.checkGroups},
		{"SCRAM users", m.checkUsers},
		{"quotas", m.checkQuotas},
	}
}

func (m *Migration) checkTopics() (out []Finding) {
	for i := range m.Topics {
		out = append(out, m.topicFindings(&m.Topics[i])...)
	}
	return append(out, m.pauseFinding())
}

const (
	// timePerPartition is the assumed time to open a partition, not counting the time to read it.
	timePerPartition = 5 * time.Millisecond
	// timePerTopic is the assumed time to adopt a topic. The broker changes the configs of one topic at a time.
	timePerTopic = 50 * time.Millisecond
	// bytesReadInLongPause is about how many bytes a node reads in longPause.
	bytesReadInLongPause = 2 << 30
)

// pauseFinding estimates how long clients will wait, in addition to the broker's restart.
func (m *Migration) pauseFinding() Finding {
	var bytes int64
	wait := m.LastPassTime
	for _, t := range m.Topics {
		bytes += t.Bytes
		wait += timePerTopic + time.Duration(t.Partitions)*timePerPartition
	}

	read := fmt.Sprintf("%s with %d MiB", topicCount(len(m.Topics)), bytes>>20)
	if m.SaveErr != nil {
		severity := Warning
		if bytes > bytesReadInLongPause { // the migration must stop, and lockstep migrate and move.sh stop only at an error
			severity = Error
		}
		return Finding{Severity: severity, Pause: wait, What: fmt.Sprintf("%s, read but not saved for the node: %v", read, m.SaveErr),
			Why:  "the node would read every record again while clients wait",
			Next: "fix this error, and run doctor again as root or as the node's user"}
	}

	f := Finding{Severity: OK, Pause: wait,
		What: fmt.Sprintf("%s, read in advance: if the broker restarts now, clients wait about %s longer than the restart takes; if it "+
			"restarts later, run doctor again just before the restart to read the new records", read, progress.Estimate(wait.Seconds()))}
	if wait > longPause {
		f.Severity = Warning
		f.Why = "the node reads the new records and opens each partition before it serves clients; " +
			"producers fail records that are not sent within delivery.timeout.ms"
		f.Next = "choose a quiet hour, or delete topics that nobody needs, or raise the clients' timeouts"
	}
	return f
}

func (m *Migration) topicFindings(t *ScannedTopic) (out []Finding) {
	const whyBlocked = "the topic would not be adopted, and its clients would wait"
	add := func(s Severity, what, why, next string) {
		out = append(out, Finding{Severity: s, What: "topic " + t.Name + ": " + what, Why: why, Next: next})
	}
	switch {
	case t.Err != nil:
		add(Error, fmt.Sprintf("it cannot be read: %v", t.Err), "doctor cannot tell whether anything blocks its adoption",
			"run doctor again with a super user's --command-config")
	case t.Partitions > m.MaxPartitions:
		add(Error, fmt.Sprintf("it has %d partitions, and the limit is %d", t.Partitions, m.MaxPartitions), whyBlocked,
			"copy it to a topic with fewer partitions, and delete the original")
	case t.Cause == foreigntopics.CauseGap:
		add(Error, t.Problem, whyBlocked, "if it was compacted once, set cleanup.policy=compact,delete; "+
			"or delete the records up to its last gap with kafka-delete-records.sh")
	case t.Cause == foreigntopics.CauseHangingTransaction:
		add(Error, t.Problem, whyBlocked, "upgrade the broker to 2.8 or later, or copy the topic to a new one with read_uncommitted")
	case t.Problem != "":
		add(Error, t.Problem, whyBlocked, "delete the records up to that offset with kafka-delete-records.sh, or copy the topic to a new one")
	}
	if format := t.Config["message.format.version"]; isPreBatchFormat(format) {
		add(Error, "its message.format.version is "+format, whyOldFormat, "remove that config with kafka-configs.sh")
	} else if t.Config["remote.storage.enable"] == "true" {
		add(Error, "it has tiered storage", "each broker keeps all records on its own disk", "set remote.storage.enable=false with remote.log.delete.on.disable=true, which deletes the remote records, or copy the topic to a new one")
	}
	if topicLimit, err := strconv.ParseInt(t.Config[kafkaconfig.MaxMessageBytes], 10, 64); err == nil && topicLimit > m.MaxBatchBytes {
		add(Warning, fmt.Sprintf("max.message.bytes is %d, but the node's limit is %d", topicLimit, m.MaxBatchBytes),
			"producers of larger batches would be refused", "keep producers below the node's limit with max.request.size; or, "+
				"if that limit is below 30MiB, raise raft.max_entry_bytes and limits.max_frame_bytes on all nodes")
	}
	return out
}

func (m *Migration) checkEarlierCluster() []Finding {
	const why = "the node cannot tell a first start from a lost data_dir, and clients would wait"
	switch i := slices.IndexFunc(m.Topics, func(t ScannedTopic) bool { return broker.HasPermissive(t.Config) }); {
	case m.NewClusterFile == "":
		return ok("the file new-cluster exists, so the node will start a new cluster")
	case i >= 0:
		return []Finding{{Severity: Error, What: "topic " + m.Topics[i].Name + " has the configs that Lockstep gives its topics", Why: why,
			Next: "if no node of an earlier cluster still has its data_dir, create the empty file " + m.NewClusterFile}}
	case len(m.Topics) == 0 && m.HasPeers:
		return []Finding{{Severity: Warning, What: "the broker has no topics", Why: why + " until all nodes run",
			Next: "start the other nodes too, or create the empty file " + m.NewClusterFile}}
	}
	return ok("no topic has the configs that Lockstep gives its topics")
}

func (m *Migration) checkTransactions(ctx context.Context) []Finding {
	var used, open []string
	for _, t := range m.Topics {
		if t.HadTransactions {
			used = append(used, t.Name)
		}
		if t.HasOpenTransaction {
			open = append(open, t.Name)
		}
	}
	unsupported := ""
	if len(used) > 0 && m.TransactionsEnabled {
		if p, err := m.Profile(ctx); err == nil && p.Transactions.Examined { // profileCheck reports an error
			unsupported = p.Transactions.Reason
		}
	}
	switch {
	case unsupported != "":
		return []Finding{{Severity: Error, What: "the broker cannot hold the cluster's " +
			"transactions, because " + unsupported + "; these topics have transactions: " + firstNames(used),
			Why:  "a node with such a broker serves no partition that has had a transaction",
			Next: "fix the broker; or copy these topics to new ones with read_committed and without transactions, and delete them"}}
	case len(used) > 0 && !m.TransactionsEnabled:
		return []Finding{{Severity: Error, What: "transactions.enabled is false, and these topics have transactions: " + firstNames(used),
			Why: "their producers would be refused", Next: "set transactions.enabled to true on all nodes"}}
	case len(open) > 0:
		return []Finding{{Severity: Warning, What: "a transaction is open in " + firstNames(open),
			Why:  "a transaction that is open at the restart is aborted: its commit fails, and its producer must abort it before it can continue",
			Next: "make sure that the application repeats an aborted transaction; stop Flink with a savepoint"}}
	}
	return ok("no transaction is open now")
}

func (m *Migration) checkClusterID(ctx context.Context) []Finding {
	switch id, err := m.Broker.ClusterID(ctx); {
	case err != nil:
		return unknown("compare cluster.id with the broker's meta.properties", "the broker cannot be queried: %v", err)
	case id != "" && id != m.ClusterID:
		return []Finding{{Severity: Warning, What: fmt.Sprintf("the broker's cluster id is %q, and cluster.id is %q", id, m.ClusterID),
			Why:  "running clients see the cluster id change, and tools treat the cluster as a different one",
			Next: "set cluster.id to the broker's cluster id on all nodes"}}
	}
	return ok("clients see the same cluster id as before")
}

func (m *Migration) checkGroups(ctx context.Context) []Finding {
	groups, err := m.Broker.GroupsByProtocol(ctx)
	if err != nil {
		return unknown("list them with kafka-groups.sh", "the broker does not list its groups: %v", err)
	}
	n := 0
	for _, names := range groups {
		n += len(names)
	}
	out := ok("all groups (%d) continue at their committed offsets; their members join again", n)
	if len(groups["share"]) > 0 {
		out = append(out, m.checkShareGroups(ctx, slices.Sorted(slices.Values(groups["share"])))...)
	}
	return out
}

func (m *Migration) checkShareGroups(ctx context.Context, names []string) []Finding {
	out := []Finding{{Severity: Warning, What: fmt.Sprintf("these are share groups: %q", firstNames(names)),
		Why: "by default Java's share consumer locks max.poll.records records on each node; with three nodes, " +
			"locks can expire before the records are polled, and those records are processed twice",
		Next: "set share.acquire.mode=record_limit in their consumers, or keep three polls within share.record.lock.duration.ms"}}
	offsets, err := m.Broker.AllOffsets(ctx)
	if err != nil {
		return append(out, unknown("describe them with kafka-share-groups.sh", "the broker does not return the offsets of share groups: %v", err)...)
	}
	for _, topic := range slices.Sorted(maps.Keys(offsets)) {
		for _, d := range broker.ShareDoubts(offsets[topic]) {
			out = append(out, Finding{Severity: Warning, What: "topic " + topic + ", if it were adopted now: " + strings.Join(d.Lines(), "; "),
				Why:  "Lockstep knows which records are acknowledged only if the group's lag is 0",
				Next: "stop the producers before the migration, and let the consumers finish"})
		}
	}
	return out
}

func (m *Migration) checkUsers(ctx context.Context) []Finding {
	users, err := m.Broker.Users(ctx)
	if errors.Is(err, broker.ErrUnsupported) {
		return m.checkUnlistableUsers(ctx)
	} else if err != nil {
		return unknown("list them with kafka-configs.sh --describe --entity-type users", "the broker does not list its users: %v", err)
	}
	var names []string
	for _, u := range slices.DeleteFunc(users, func(u kafkawire.User) bool { return u.Name == m.User }) {
		names = append(names, u.String())
	}
	slices.Sort(names)
	if len(names) == 0 {
		return ok("the broker has no SCRAM users")
	}
	f := Finding{Severity: Warning, What: "only this broker has " + firstNames(names),
		Why:  "Kafka does not reveal passwords, so these users can log in on this node, but not on the nodes that join",
		Next: "when this node runs, and before others join, set the same passwords through it with kafka-configs.sh"}
	if !m.HasKeyFile {
		f.Next = "set scram.key_file on all nodes; " + f.Next
	}
	return []Finding{f}
}

// settingsAtRestartCheck checks the running broker's settings, except for those that init overrides at the next restart.
func settingsAtRestartCheck(b Broker, maxBatch int64) Check {
	return Check{"broker's settings", func(ctx context.Context) (out []Finding) {
		for _, f := range settingFindings(ctx, b, maxBatch) {
			if !slices.Contains(settingsWrittenByInit, f.setting) {
				out = append(out, f)
			}
		}
		if out == nil {
			return ok("no setting causes a problem once the settings of lockstep init are applied")
		}
		return out
	}}
}

// settingsWrittenByInit are the settings that lockstep init puts into the broker's file.
var settingsWrittenByInit = []string{"auto.create.topics.enable", "delete.topic.enable", "min.insync.replicas", "offsets.topic.replication.factor",
	"transaction.state.log.replication.factor", "max.connections.per.ip", "socket.request.max.bytes"}
