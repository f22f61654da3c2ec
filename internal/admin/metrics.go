package admin

import (
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/diskspace"
	"lockstep/internal/cluster/status"
)

// metrics are the metrics of the cluster's status, without the prefix "lockstep_". If a name
// ends in _total, the metric is a counter. The values of labels are ids, or words from fixed
// lists.
var metrics = []struct {
	name, help string
	labels     []string
}{
	{"build_info", "Always 1. The labels name this node's release and the Go version that built it.", []string{"version", "goversion"}},
	{"group_leader", "The node that leads the Raft group, or 0 if it has no leader.", []string{"group"}},
	{"raft_term", "Raft term of this node in the Raft group.", []string{"group"}},
	{"raft_commit_index", "Commit index of this node in the Raft group.", []string{"group"}},
	{"raft_applied_index", "Last entry that this node has applied. Raft's own entries do not count.", []string{"group"}},
	{"broker_applied_index", "This node's broker has every entry up to this index.", []string{"group"}},
	{"broker_lag_entries", "Entries that this node's broker is behind the highest applied index of any node.", []string{"group"}},
	{"broker_lag_bytes", "Size of the committed entries in this node's Raft log that its broker does not have yet.", []string{"group"}},
	{"broker_lag_seconds",
		"Lower bound for the age of the oldest committed entry that this node's broker does not have yet, or 0.", []string{"group"}},
	{"apply_queue_batches", "Batches that wait in memory for this node's broker.", []string{"group"}},
	{"apply_queue_bytes", "Size of the batches that wait in memory for this node's broker.", []string{"group"}},
	{"partitions_quarantined",
		"Partitions that this node does not serve, because its replica differs from what was committed.", []string{"group"}},
	{"follower_lag_entries", "On the leader: how many applied entries the follower was behind at its last report.", []string{"group", "node"}},
	{"broker_up", "1 if this node's broker responds.", nil},
	{"broker_lacks_authorizer", "1 if this node's broker has no authorizer, and the cluster requires one or another broker has one.", nil},
	{"partitions_not_ready", "Partitions that no client can use now.", nil},
	{"partitions_under_replicated", "Partitions that are not complete on every broker that should have them.", nil},
	{"failures_tolerated", "How many more nodes may fail while every partition is served; negative without a majority.", nil},
	{"clock_offset_seconds", "How far this node's clock is ahead of the majority's; negative if it is behind.", nil},
	{"disk_sync_seconds", "Median time of recent writes to this node's Raft logs, including their fsync.", nil},
	{"disk_stall_seconds", "Longest stall of a write to this node's Raft logs within the last minute, or 0.", nil},
	{"node_leadership_losses", "How often the node has recently lost leadership because of a failure.", []string{"node"}},
	{"node_backoff_seconds", "Time until a node that lost leadership because of a failure may lead again.", []string{"node"}},
	{"node_alive", "1 if this node currently hears from the node in the label.", []string{"node"}},

	{"raft_log_bytes", "Size of the entries in all of this node's Raft logs.", nil},
	{"raft_log_held_bytes", "Size of the Raft entries that this node must keep, because its broker may not have them on disk yet.", nil},
	{"raft_log_limit_bytes", "The setting raft.log_limit_bytes, at which producers may be slowed.", nil},
	{"raft_disk_bytes", "Disk space that this node's Raft directories take.", nil},
	{"raft_groups_throttled", "Raft groups whose log is over its limit. Producers wait if this node leads, or if there is no majority without it.", nil},
	{"one_copy", "1 if acknowledged records may be on one disk only. Always 0 in a cluster of one node.", nil},
	{"log_wait_percent", "With a witness: how full the fastest filling Raft log is because a broker is behind, or 0 if all keep up.", nil},
	{"log_wait_seconds_left", "With a witness: time until a Raft log is full. 0 if producers already wait, -1 if no log is filling.", nil},
	{"disk_room_bytes", "Free space on this node's fullest disk, minus what its broker has yet to store.", nil},
	{"disk_low", "1 if the free space on this node's fullest disk is below disk.reserve.", nil},
	{"disk_seconds_left", "Time until disk.reserve is reached at the last hour's growth, or -1 if free space is not shrinking.", nil},
	{"unreplicated_records", "Records that only this machine has, saved in data_dir or still on its broker.", nil},
	{"copy_partitions", "Partitions that this node still has to copy from a peer's broker.", nil},
	{"copy_received_bytes_total", "Bytes that this node has copied from its peers.", nil},
	{"copy_percent", "Progress of this node's copies, or 100 if nothing is being copied.", nil},
	{"copy_throttled", "1 if this node's copies are slowed in favor of clients.", nil},
	{"copy_seconds_left", "Time until the copies finish, including offset gaps to fill. 0 without copies, -1 if unknown.", nil},
	{"segment_loads_total", "Topics that this node's broker has loaded from segment files.", nil},
	{"recoveries_total", "Recoveries of replicas on this node, by method.", []string{"path"}},
	{"quarantines_total", "Partitions taken out of service, by cause.", []string{"cause"}},
	{"scrub_read_bytes_total", "Bytes that the scrub read from this node's broker.", nil},
	{"scrub_findings_total", "Partitions in which the scrub found damage.", nil},
	{"scrub_partitions_verified", "Partitions that the scrub recently read and found to match what was committed.", nil},
	{"scrub_oldest_pass_age_seconds", "The longest time since the scrub last finished a served partition.", nil},
	{"scrub_overdue", "1 if the scrub's oldest pass is a week older than recovery.scrub_interval.", nil},
	{"broker_flushes_total", "Flushes of the broker's log directories.", nil},
	{"broker_flush_errors_total", "Failed flushes of the broker's log directories.", nil},
}

func newRegistry(c *Cluster, cfg Config) *prometheus.Registry {
	reg := prometheus.NewRegistry()
	reg.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), NewCollector(c, cfg))
	reg.MustRegister(cfg.Metrics...)
	return reg
}

// collector reads the status at every scrape.
type collector struct {
	cluster *Cluster
	self    int32
	version string
	descs   map[string]*prometheus.Desc // by name in metrics
}

// NewCollector returns the metrics of the cluster's status. Other packages have their own
// collectors (Config.Metrics).
func NewCollector(c *Cluster, cfg Config) prometheus.Collector {
	descs := make(map[string]*prometheus.Desc, len(metrics))
	for _, m := range metrics {
		descs[m.name] = prometheus.NewDesc("lockstep_"+m.name, m.help, m.labels, nil)
	}
	return &collector{cluster: c, self: cfg.Self, version: cfg.Version, descs: descs}
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range c.descs {
		ch <- d
	}
}

// emit reports the value of a metric.
type emit func(name string, value float64, labels ...string)

func (c *collector) emitTo(ch chan<- prometheus.Metric) emit {
	return func(name string, value float64, labels ...string) {
		kind := prometheus.GaugeValue
		if strings.HasSuffix(name, "_total") {
			kind = prometheus.CounterValue
		}
		ch <- prometheus.MustNewConstMetric(c.descs[name], kind, value, labels...)
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(ch chan<- prometheus.Metric) {
	emit := c.emitTo(ch)
	emit("build_info", 1, c.version, runtime.Version())

	st := c.cluster.Status()
	emit("partitions_not_ready", float64(st.NotReady))
	emit("partitions_under_replicated", float64(st.Safety.UnderReplicated))
	emit("failures_tolerated", float64(st.Safety.Tolerates))
	emit("one_copy", flag(len(st.OneCopy) > 0))
	for _, n := range st.Nodes {
		emit("node_alive", flag(n.Alive), strconv.Itoa(int(n.ID)))
		emit("node_leadership_losses", float64(n.Losses.Count), strconv.Itoa(int(n.ID)))
		emit("node_backoff_seconds", n.Losses.BackoffSeconds, strconv.Itoa(int(n.ID)))
		if n.ID == c.self && n.Sync != nil {
			emit("disk_sync_seconds", n.Sync.UsualSeconds)
			emit("disk_stall_seconds", n.Sync.StallSeconds)
		}
		if n.ID == c.self {
			collectRecovery(emit, n.Recovery)
			collectDisk(emit, n.Disk)
		}
		if n.ID == c.self && n.Segments != nil {
			emit("segment_loads_total", float64(n.Segments.Loads))
		}
		if n.ID == c.self && n.ClockOffset != nil {
			emit("clock_offset_seconds", *n.ClockOffset)
		}
		if n.ID == c.self && !n.Witness {
			emit("broker_up", flag(n.Broker.State == "up"))
			emit("broker_lacks_authorizer", flag(n.Broker.MissingAuthorizer))
		}
	}
	collectWitness(emit, &st)
	for _, g := range st.Groups {
		id := strconv.FormatUint(uint64(g.Group), 10)
		emit("group_leader", float64(g.Leader), id)
		c.collectFollowers(emit, &g, id)
		for _, m := range g.Members {
			if m.Node == c.self {
				collectMember(emit, &m, id)
			}
		}
	}
}

func collectMember(emit emit, m *status.Replica, group string) {
	emit("raft_term", float64(m.Term), group)
	emit("raft_commit_index", float64(m.Commit), group)
	emit("raft_applied_index", float64(m.Applied), group)
	if m.Witness {
		return
	}
	emit("broker_applied_index", float64(m.Broker), group)
	emit("broker_lag_entries", float64(m.Lag), group)
	emit("broker_lag_bytes", float64(m.LagBytes), group)
	emit("broker_lag_seconds", m.LagSeconds, group)
	emit("apply_queue_batches", float64(m.QueuedBatches), group)
	emit("apply_queue_bytes", float64(m.QueuedBytes), group)
	emit("partitions_quarantined", float64(m.QuarantinedCount), group)
}

// collectFollowers reports how far the followers of a group are behind, if this node leads it.
func (c *collector) collectFollowers(emit emit, g *status.Group, id string) {
	mine := slices.IndexFunc(g.Members, func(m status.Replica) bool { return m.Node == c.self })
	if g.Leader != c.self || mine < 0 {
		return
	}
	applied := g.Members[mine].Applied
	for _, m := range g.Members {
		if m.Node != c.self {
			emit("follower_lag_entries", float64(applied-min(applied, m.Applied)), id, strconv.Itoa(int(m.Node)))
		}
	}
}

// collectRecovery reports on this node's Raft logs, replica copies and scrub.
func collectRecovery(emit emit, r *announce.RecoveryReport) {
	if r == nil {
		return
	}
	emit("raft_log_bytes", float64(r.Log.Bytes))
	emit("raft_log_held_bytes", float64(r.Log.Retained))
	emit("raft_log_limit_bytes", float64(r.Log.Limit))
	emit("raft_disk_bytes", float64(r.Log.Disk))
	emit("raft_groups_throttled", float64(len(r.Log.Throttled)))
	copies := announce.CopyReport{Percent: 100}
	if r.Copy != nil {
		copies = *r.Copy
	}
	emit("copy_partitions", float64(copies.Partitions))
	emit("copy_percent", copies.Percent)
	emit("copy_throttled", flag(copies.Throttled))
	emit("copy_seconds_left", copies.Seconds)
	emit("unreplicated_records", float64(r.Saved+r.Unsaved))
	emit("copy_received_bytes_total", float64(r.Copied))
	for path, n := range r.Paths {
		emit("recoveries_total", float64(n), string(path))
	}
	for cause, n := range r.Quarantines {
		emit("quarantines_total", float64(n), string(cause))
	}
	emit("scrub_read_bytes_total", float64(r.Scrub.Bytes))
	emit("scrub_findings_total", float64(r.Scrub.Findings))
	emit("scrub_partitions_verified", float64(r.Scrub.Verified))
	emit("scrub_oldest_pass_age_seconds", float64(r.Scrub.OldestPassSeconds))
	emit("scrub_overdue", flag(r.Scrub.Overdue))
	emit("broker_flushes_total", float64(r.Flushes))
	emit("broker_flush_errors_total", float64(r.FlushErrors))
}

func collectDisk(emit emit, d *diskspace.Report) {
	if d == nil {
		return
	}
	left := d.FullIn
	if left == 0 && !d.Low {
		left = -1
	}
	emit("disk_room_bytes", float64(d.Room))
	emit("disk_low", flag(d.Low))
	emit("disk_seconds_left", left)
}

func flag(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
