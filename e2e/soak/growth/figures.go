package growth

import (
	"fmt"
	"slices"
	"strings"
)

const (
	kib = 1 << 10
	mib = 1 << 20
)

// cost is what each operation and each second may add to a figure.
type cost struct {
	Work
	second float64
	term   float64 // of Raft, and so for each election
	slow   float64 // for each operation that took more than a second
}

// total is the cost of all that happened before a sample.
func (c cost) total(s *Sample) float64 {
	sum := c.second*s.Seconds + c.term*s.terms() + c.slow*s.Slow
	for _, kind := range kinds {
		sum += kind.of(c.Work) * kind.of(s.Work)
	}
	return sum
}

// plus adds a multiple of another cost.
func (c cost) plus(factor float64, other cost) cost {
	c.Records += factor * other.Records
	c.Commits += factor * other.Commits
	c.Transactions += factor * other.Transactions
	c.Connections += factor * other.Connections
	c.Groups += factor * other.Groups
	c.second += factor * other.second
	c.term += factor * other.term
	c.slow += factor * other.slow
	return c
}

// terms adds up the terms of the Raft groups, as the node with the highest sum has them.
func (s *Sample) terms() (highest float64) {
	for _, metrics := range s.Metrics {
		highest = max(highest, metrics["lockstep_raft_term"])
	}
	return highest
}

// The sizes of what the load writes. They follow from Kafka's format and from the load's names and values.
const (
	batchBytes  = 176 // a header of 61 bytes, and one record with a value of about 85
	markerBytes = 80
	offsetBytes = 128 // of a committed offset, with the group's name and with the member id that franz-go stores as metadata
	entryBytes  = 256 // of any other Raft entry of the load, with its batch
)

const logLineBytes = 256

// The costs that docs/reference/limits.md, docs/internals/applier.md and the default settings state.
const (
	raftGroups       = 3
	cacheBytes       = 32 * mib // of the newest entries, for each Raft group
	cachedEntryBytes = 128      // beside an entry's data
	cacheTolerance   = 1.3      // the live heap of the cache, relative to what it counts
	indexBytes       = 40       // of the applier's index, for each batch
	producerBytes    = 350
	groupBytes       = 650
	stateTolerance   = 2 // those two are within this factor of the heap
	backupMemory     = 64 * mib
	backupSeconds    = 10
	segmentBytes     = 32 * mib
	segmentSeconds   = 6 * 3600
)

// Nothing that the load writes expires within two hours: Raft logs are trimmed by age after half a day, producers are
// forgotten after a day, and groups and records after a week. So these costs are retained in full.
var (
	// A transaction adds, writes and marks two partitions, and has a decision and a completion. A short connection has a
	// record and may reserve producer ids. A group forms, is assigned, commits and empties, and may do so once more after an
	// election. Each point of the backup is noted in an entry, and the replicated clock may need another.
	entries = cost{Records: 1, Commits: 1, Transactions: 8, Connections: 2, Groups: 8, second: 2.0 / backupSeconds, term: 10}
	batches = cost{Records: 1, Transactions: 4, Connections: 1}

	raftLog = cost{}.plus(entryBytes, entries).plus(offsetBytes-entryBytes, cost{Commits: 1})
	state   = cost{Connections: producerBytes, Groups: groupBytes + offsetBytes}
	heap    = cost{}.plus(cacheTolerance, raftLog.plus(cachedEntryBytes, entries)).plus(indexBytes, batches).plus(stateTolerance, state)
	records = cost{Records: batchBytes, Transactions: 2 * (batchBytes + markerBytes), Connections: batchBytes}

	// A point has a header of a few offsets and ends, and repeats its parent's. Once an hour one has all offsets.
	backup = records.plus(1, cost{Groups: 4 * offsetBytes, second: 2.0 * kib / backupSeconds})
	// Kafka's controller appends an empty record to its metadata log twice a second.
	brokerMetadata = cost{second: 2 * markerBytes}
	// Ordinary work belongs in no log, but an election or a slow machine does. Kafka's controller reports once a minute.
	nodeLog   = cost{term: 4 * kib, slow: logLineBytes}
	brokerLog = cost{second: 2.0 * logLineBytes / 60, slow: logLineBytes}
)

// figure is one row of the table.
type figure struct {
	name    string
	inBytes bool
	read    func(*Sample) (value float64, measured bool)
	cost    cost
	margin  float64 // for what comes and goes, or grows in steps
	ceiling float64
}

func figures(nodes int) (all []figure) {
	for id := 1; id <= nodes; id++ {
		for _, f := range slices.Concat(processFigures(id), dataDirFigures(id), brokerFigures(id)) {
			f.name = fmt.Sprintf("node %d: %s", id, f.name)
			all = append(all, f)
		}
	}
	return append(all, figure{name: "backup store", inBytes: true, read: size("backup", nil), cost: backup, margin: 128 * kib})
}

func processFigures(id int) []figure {
	return []figure{
		{
			// With GOGC=100 the collector's goal is twice the heap that was live at the last collection. The margin is
			// two write buffers of the Raft log. The ceiling ends the allowance when all caches are full, and it lies
			// far below the memory limit, at which the goal would stop rising.
			name: "live heap", inBytes: true, read: metric(id, "go_memstats_next_gc_bytes", 0.5), cost: heap, margin: 4 * mib,
			ceiling: raftGroups*cacheBytes*cacheTolerance + backupMemory + 32*mib,
		},
		// These two margins are for a node that has become the leader of all Raft groups, and so has all clients.
		{name: "goroutines", read: metric(id, "go_goroutines", 1), margin: 50},
		{name: "open files", read: metric(id, "process_open_fds", 1), cost: cost{second: 1.0 * raftGroups / segmentSeconds}, margin: 20},
		{name: "replicated state", inBytes: true, read: metric(id, "lockstep_state_memory_bytes", 1), cost: cost{}.plus(stateTolerance, state), margin: 128 * kib},
		// A client may repeat a request during an election.
		{name: "Raft entries", read: metric(id, "lockstep_raft_last_index", 1), cost: entries, margin: 200},
		{name: "bytes of Raft entries", inBytes: true, read: metric(id, "lockstep_raft_log_bytes", 1), cost: raftLog, margin: 64 * kib},
		{name: "log, without pauses", inBytes: true, read: logWithoutPauses(id), cost: nodeLog, margin: 32 * kib},
	}
}

// dataDirFigures divide data_dir. The last one has every file that no other has.
func dataDirFigures(id int) []figure {
	dir := fmt.Sprintf("node%d/data/", id)
	segment := func(path string) bool { return strings.HasSuffix(path, ".wal") }
	snapshot := func(path string) bool { return strings.Contains(path, "/snapshots/") }
	unnamed := func(path string) bool { return path == "unnamed" }
	other := func(path string) bool { return !segment(path) && !snapshot(path) && !unnamed(path) }

	// Each of the two snapshots that are kept has two states. A first one adds all that was retained before the last half.
	snapshots := cost{}.plus(2*2*2, state)
	return []figure{
		// A segment's space is allocated when it begins, so "bytes of Raft entries" is the finer measure.
		{name: "data_dir, Raft segments", inBytes: true, read: size(dir, segment), cost: raftLog, margin: raftGroups * segmentBytes},
		{name: "data_dir, snapshots", inBytes: true, read: size(dir, snapshot), cost: snapshots, margin: 256 * kib},
		// The applier's index moves to such a file in pieces of 4 MiB.
		{name: "data_dir, unnamed files", inBytes: true, read: size(dir, unnamed), cost: cost{}.plus(indexBytes, batches), margin: raftGroups * 4 * mib},
		{name: "data_dir, other files", inBytes: true, read: size(dir, other), margin: 64 * kib},
	}
}

func brokerFigures(id int) []figure {
	dir := fmt.Sprintf("kafka%d/", id)
	topic := func(path string) bool { return strings.HasPrefix(path, "soak-") }
	other := func(path string) bool { return !topic(path) }
	log := func(path string) bool { return !strings.HasPrefix(path, "data/") }

	return []figure{
		// The margins are for Kafka's indexes and for the snapshots of its metadata.
		{name: "broker's topics", inBytes: true, read: size(dir+"data/", topic), cost: records, margin: 64 * kib},
		{name: "broker's other data", inBytes: true, read: size(dir+"data/", other), cost: brokerMetadata, margin: 128 * kib},
		{name: "broker's log", inBytes: true, read: size(dir, log), cost: brokerLog, margin: 32 * kib},
	}
}

// metric reads a multiple of a node's metric. One that is missing never counts as 0.
func metric(id int, name string, factor float64) func(*Sample) (float64, bool) {
	return func(s *Sample) (float64, bool) {
		value, measured := s.Metrics[id][name]
		return factor * value, measured
	}
}

// size adds up the paths with a prefix, of which chosen may select some by their rest. The prefix itself must exist.
func size(prefix string, chosen func(rest string) bool) func(*Sample) (float64, bool) {
	return func(s *Sample) (sum float64, measured bool) {
		for path, bytes := range s.Sizes {
			rest, below := strings.CutPrefix(path, prefix)
			if below && (chosen == nil || chosen(rest)) {
				sum += bytes
			}
			measured = measured || below
		}
		return sum, measured
	}
}

// pauseBytes adds up the warnings of a node that got no CPU. They say how busy the machine was, and nothing about age.
func (s *Sample) pauseBytes(id int) (sum float64) {
	for event, bytes := range s.Logged[id] {
		if strings.Contains(event, "this process was paused") {
			sum += bytes
		}
	}
	return sum
}

func logWithoutPauses(id int) func(*Sample) (float64, bool) {
	return func(s *Sample) (float64, bool) {
		bytes, measured := s.Sizes[fmt.Sprintf("node%d/lockstep.log", id)]
		return bytes - s.pauseBytes(id), measured
	}
}
