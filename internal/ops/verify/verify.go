// Package verify compares the logs of all brokers, batch by batch, with each other and with the nodes' Raft state machines. It
// streams hashes from the nodes' admin ports, and holds only those of small logs in memory.
package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"lockstep/internal/admin"
)

var (
	// ErrNoNode is returned when no address responds.
	ErrNoNode = errors.New("no node responds")
	// ErrNoTopic is returned when no node knows the topic asked for.
	ErrNoTopic = errors.New("no node knows the topic")
	// ErrOtherCluster is returned when the addresses belong to several clusters.
	ErrOtherCluster = errors.New("the addresses are of different clusters")
)

// DefaultWait is how long a node may take to catch up with what was committed when the comparison began.
const DefaultWait = 30 * time.Second

// pollInterval is the poll interval for nodes that are behind.
const pollInterval = 200 * time.Millisecond

// Config says what to compare.
type Config struct {
	// Addrs are admin addresses, host:port. One is enough if the nodes' registered
	// addresses can be reached from here.
	Addrs []string
	// Topic limits the comparison to one topic.
	Topic string
	// AllowMissing compares the remaining nodes if some cannot be asked.
	AllowMissing bool
	// Wait is how long to wait for nodes that are behind.
	Wait time.Duration
	// Progress is called with the number of compared offsets.
	Progress func(done, total int64, what string)
}

// The results of a partition.
const (
	Identical  = "identical"
	Differs    = "differs"
	Behind     = "behind"     // the overlap is identical, but a broker lacks committed records or deletions
	Unreadable = "unreadable" // a log could not be read to its end
	// Quarantined: no difference was found, but a node has quarantined its replica.
	Quarantined = "quarantined"
	// OnceCompacted: some records are not on every broker, which earlier compaction may explain.
	OnceCompacted = "once-compacted"
)

// Report is the result of a comparison.
type Report struct {
	Identical  bool         `json:"identical"`
	Passed     bool         `json:"passed"` // identical, but for partitions that are OnceCompacted
	Nodes      []int32      `json:"nodes"`  // whose brokers were compared
	Partitions []*Partition `json:"partitions"`
	Problems   []string     `json:"problems"`
	// Unchecked are the nodes that could not be asked, or whose broker is down.
	Unchecked []int32 `json:"unchecked,omitempty"`
}

// Partition is the result for one partition. [Start, End) is the offset range that all replicas have, and Digest its hash. If
// Start is 0, Digest equals the hash in the state machines.
type Partition struct {
	Topic     string      `json:"topic"`
	TopicID   uint64      `json:"topic_id"`
	Partition int32       `json:"partition"`
	Start     int64       `json:"start"`
	End       int64       `json:"end"`
	Batches   int64       `json:"batches"`
	Digest    string      `json:"digest"`
	Nodes     []int32     `json:"nodes"`
	Result    string      `json:"result"`
	FirstDiff *Difference `json:"first_difference,omitempty"`
	// Quarantined are the nodes that have quarantined their replica, with the reason.
	Quarantined map[int32]string `json:"quarantined,omitempty"`

	run comparison
}

// comparison is the state of a partition during the comparison.
type comparison struct {
	group       uint32
	gaps        gaps
	flat        bool                      // compare by record: batches may differ, as in transactional data from before Lockstep
	stable      int64                     // highest last stable offset of any state machine when the comparison began
	heads       map[int32]admin.LogDigest // of the brokers' logs
	committed   int64                     // highest end of any state machine when the comparison began
	start       int64                     // and their highest log start
	marks       map[int64]mark            // state machines' hashes, by end offset
	met         map[int64]bool            // marks at which a batch of the brokers ends
	lateWhy     map[int32]string          // nodes that lack committed records, with the reason
	differences int                       // found so far; the first is FirstDiff
	problem     func(string, ...any)      // adds a problem to the report
	reached     func(offset int64)        // reports the progress
}

// mark is the running hash of a partition at its end offset, according to one node's state machine.
type mark struct {
	hash string
	node int32
}

// Difference is the first difference in a partition.
type Difference struct {
	Offset int64  `json:"offset"`
	What   string `json:"what"`
}

// key identifies a partition, also if its topic was deleted and created again.
type key struct {
	topic     uint64
	partition int32
}

// run is one comparison. Only one goroutine at a time works on a partition.
type run struct {
	cfg    Config
	client *admin.Client
	nodes  []target
	parts  map[key]*Partition
	placed map[uint32][]int32 // the nodes of each Raft group that is not on every node
	report Report
	key    string // id of the key of the newest hashes

	mu            sync.Mutex // guards what follows, and the problems in report
	passed, total int64      // offsets: those that are compared, and all
	lastKeysPause time.Time  // when it began
	waitedForKeys time.Duration
}

// Run compares the logs. It returns an error if nothing could be compared. Differences are in the report.
func Run(ctx context.Context, client *admin.Client, cfg Config) (*Report, error) {
	r := &run{cfg: cfg, client: client, parts: make(map[key]*Partition), placed: make(map[uint32][]int32),
		report: Report{Nodes: []int32{}, Partitions: []*Partition{}, Problems: []string{}}}
	missing, err := r.findNodes(ctx)
	if err != nil {
		return nil, err
	}
	fsms, err := r.readPartitions(ctx)
	if err != nil {
		return nil, err
	}
	firstKey := r.key
	r.begin(fsms)
	if len(r.parts) == 0 && cfg.Topic != "" {
		return nil, fmt.Errorf("%w %q", ErrNoTopic, cfg.Topic)
	}
	if err := r.awaitCommitted(ctx, fsms); err != nil {
		return nil, err
	}
	if err := r.compareAll(ctx); err != nil {
		return nil, err
	}
	if fsms, err = r.readPartitions(ctx); err != nil {
		return nil, err
	}
	r.dropDeleted(fsms)
	if r.gapsSince(fsms) || r.key != firstKey {
		return Run(ctx, client, cfg)
	}
	r.checkCommitted(fsms)
	r.checkLogStarts(fsms)
	r.checkStable(fsms)
	if err := r.noteQuarantines(ctx); err != nil {
		return nil, err
	}
	r.report.Partitions = append(r.report.Partitions, r.sorted()...)
	r.conclude(missing)
	return &r.report, nil
}

func (r *run) problem(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.report.Problems = append(r.report.Problems, fmt.Sprintf(format, args...))
}

func (r *run) sorted() []*Partition {
	return slices.SortedFunc(maps.Values(r.parts), func(a, b *Partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.TopicID, b.TopicID), cmp.Compare(a.Partition, b.Partition))
	})
}

// state holds the partitions of one node's state machines.
type state map[key]admin.PartitionInfo

func (r *run) askPartitions(ctx context.Context) (map[int32]state, error) {
	out := make(map[int32]state, len(r.nodes))
	for _, n := range r.nodes {
		infos, err := r.client.Partitions(ctx, n.addr)
		if err != nil {
			return nil, fmt.Errorf("node %d: %w", n.id, err)
		}
		out[n.id] = make(state, len(infos))
		for _, i := range infos {
			if (r.cfg.Topic == "" || i.Topic == r.cfg.Topic) && r.holds(n.id, i.Group) {
				out[n.id][key{i.TopicID, i.Partition}] = i
			}
		}
	}
	return out, nil
}

// begin lists the partitions and their committed offsets.
func (r *run) begin(fsms map[int32]state) {
	for _, n := range r.nodes {
		for k, i := range fsms[n.id] {
			p := r.parts[k]
			if p == nil {
				p = &Partition{Topic: i.Topic, TopicID: i.TopicID, Partition: i.Partition, Nodes: []int32{},
					run: comparison{group: i.Group, marks: make(map[int64]mark), met: make(map[int64]bool), heads: make(map[int32]admin.LogDigest),
						lateWhy: make(map[int32]string)}}
				p.run.problem = func(format string, args ...any) {
					r.problem("%s/%d: %s", p.Topic, p.Partition, fmt.Sprintf(format, args...))
				}
				p.run.reached = r.progressOf(p)
				r.parts[k] = p
			}
			p.run.start = max(p.run.start, i.Start)
			p.run.committed = max(p.run.committed, i.End)
			p.run.gaps.note(n.id, &i)
			p.run.noteTransactions(&i)
		}
	}
	r.mark(fsms)
}

// holds reports whether a node holds a Raft group.
func (r *run) holds(node int32, group uint32) bool {
	on := r.placed[group]
	return on == nil || slices.Contains(on, node)
}

// replicaNodes returns the nodes that hold a partition.
func (r *run) replicaNodes(p *Partition) []target {
	return slices.DeleteFunc(slices.Clone(r.nodes), func(n target) bool { return !r.holds(n.id, p.run.group) })
}

// mark records the state machines' hashes. Two state machines with the same end must have
// the same hash.
func (r *run) mark(fsms map[int32]state) {
	for _, n := range r.nodes {
		for k, i := range fsms[n.id] {
			p := r.parts[k]
			if p == nil {
				continue // created since
			}
			m, ok := p.run.marks[i.End]
			if !ok {
				p.run.marks[i.End] = mark{hash: i.Hash, node: n.id}
			} else if m.hash != i.Hash {
				p.differ(i.End, "the state machines of nodes %d and %d have the hashes %s and %s below it", m.node, n.id, m.hash, i.Hash)
			}
		}
	}
}

func (p *Partition) differ(offset int64, format string, args ...any) {
	p.Result = Differs
	p.run.differences++
	d := &Difference{Offset: offset, What: fmt.Sprintf(format, args...)}
	if p.FirstDiff == nil || offset < p.FirstDiff.Offset {
		p.FirstDiff = d
	}
	p.run.problem("offset %d: %s", offset, d.What)
}

// dropDeleted removes partitions that no node knows any more.
func (r *run) dropDeleted(fsms map[int32]state) {
	for k := range r.parts {
		gone := true
		for _, st := range fsms {
			if _, ok := st[k]; ok {
				gone = false
			}
		}
		if gone {
			delete(r.parts, k)
		}
	}
}

// checkCommitted checks that no broker has more than what is committed now.
func (r *run) checkCommitted(fsms map[int32]state) {
	for k, p := range r.parts {
		for _, n := range r.nodes {
			head, ok := p.run.heads[n.id]
			if i, known := fsms[n.id][k]; ok && known && head.End > i.End {
				p.differ(i.End, "the broker of node %d ends at %d, beyond all that its state machine says is committed", n.id, head.End)
			}
		}
	}
}

func (r *run) conclude(missing []string) {
	for _, n := range r.nodes {
		r.report.Nodes = append(r.report.Nodes, n.id)
	}
	ok := len(missing) == 0 || r.cfg.AllowMissing
	r.report.Problems = append(append([]string{}, missing...), r.report.Problems...)
	if len(r.nodes) < 2 && len(missing) > 0 {
		ok = false
		r.problem("fewer than two nodes could be queried: there is nothing to compare")
	}
	same := true
	for _, p := range r.report.Partitions {
		ok = ok && p.Result == Identical
		if p.Result == Identical && p.run.gaps.uneven() {
			p.Result = OnceCompacted
			same = false
		}
	}
	r.report.Passed = ok
	r.report.Identical = ok && same
}
