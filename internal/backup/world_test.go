package backup

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/backup/format"
	"lockstep/internal/broker"
	"lockstep/internal/replica/repair"
	"lockstep/kafkawire"
)

// world is a simulated cluster with two brokers, whose clients, retention and log cleaners run between any two calls of the
// uploader. Its logs are built by partlog, as in the state machine. It is not safe for concurrent use.
type world struct {
	t     testing.TB
	rng   *rand.Rand
	busy  int // the maximum number of steps between two calls
	nowMs int64
	cloneState
	version uint64
	topics  map[uint64]format.Topic
	logs    map[fsm.TP]*worldLog
	ids     []*worldID
	number  uint64 // of the last transaction
	commits int64
	// truths has the expected state for each point, by the point's time.
	truths map[int64]*truth
	down   map[int32]bool
	reads  int
	// If set, editStretch changes the result of each read, and meanwhile runs before each read.
	editStretch func(node int32, s *repair.Stretch)
	meanwhile   func()
}

// cloneState is the state that each clone of the cluster has separately.
type cloneState struct {
	recovery int16
	notes    fsm.BackupNotes
	places   map[int32]string
	moved    map[int32]bool
	older    bool // it commits no notes, so the store is like one of release 0.4.0
}

// clonedCluster is a clone of the world's cluster. It has the same records, but a different committed offset.
type clonedCluster struct {
	*world
	cloneState
}

func (r *clonedCluster) Catalog(ctx context.Context) (*Catalog, error) {
	c, err := r.world.Catalog(ctx)
	r.describe(c)
	c.State.Offsets = map[format.GroupTP]format.Offset{bankOffset: {Metadata: "of a copy"}}
	return c, err
}

func (s *cloneState) describe(c *Catalog) {
	c.State.Cluster.RecoveryNumber, c.Notes, c.DataDirs = s.recovery, s.notes, s.places
	c.DataDirMoved = s.moved
}

func (s *cloneState) CommitNotes(_ context.Context, notes fsm.BackupNotes) error {
	if s.older || notes.Number != s.notes.Number+1 {
		return errors.New("it is refused")
	}
	s.notes = notes
	return nil
}

// worldSeed is chosen so that the brokers' producer ids wrap around.
const worldSeed = 1<<62 - 5

type truth struct {
	commits int64
	starts  map[fsm.TP]int64 // when the catalog was copied
	ends    map[fsm.TP]int64
}

type worldID struct {
	current *worldTransaction
	writer  partlog.Writer
}

type worldTransaction struct {
	writer   partlog.Writer
	outcome  partlog.Outcome
	commit   int64            // its place among the commits
	unmarked map[fsm.TP]int32 // partitions without a marker yet, with their numbers of records
}

type worldLog struct {
	start int64
	end   partlog.Position
	items []*worldItem
}

type worldItem struct {
	partlog.Item
	records []record
	of      *worldTransaction
	// cleaned is, for each node, 1 if the log cleaner has seen the item, and 2 if it has removed it.
	cleaned map[int32]int
}

type record struct {
	Offset     int64
	Key, Value string // no value: a tombstone
}

func newWorld(t testing.TB, seed uint64) *world {
	w := &world{t: t, rng: rand.New(rand.NewPCG(seed, 0)), nowMs: 1_800_000_000_000, topics: map[uint64]format.Topic{}, logs: map[fsm.TP]*worldLog{},
		ids: []*worldID{{}, {}, {}}, truths: map[int64]*truth{}, down: map[int32]bool{}, places: map[int32]string{1: "a", 2: "b"}}
	w.create("plain", 2, nil)
	w.create("brief", 1, map[string]string{"cleanup.policy": "compact", "delete.retention.ms": "0"})
	w.create("table", 1, map[string]string{"cleanup.policy": "compact"})
	return w
}

func (w *world) create(name string, partitions int32, config map[string]string) uint64 {
	w.version++
	w.topics[w.version] = format.Topic{Name: name, Partitions: partitions, Config: config}
	for n := range partitions {
		w.logs[fsm.TP{Topic: w.version, Partition: n}] = &worldLog{end: partlog.Position{Next: partlog.EpochStart(0)}}
	}
	return w.version
}

func (w *world) compacted(topic uint64) bool { return w.topics[topic].Config["cleanup.policy"] != "" }

func (w *world) partitions() []fsm.TP {
	return slices.DeleteFunc(slices.SortedFunc(maps.Keys(w.logs), fsm.TP.Compare), func(tp fsm.TP) bool { return w.topics[tp.Topic].Name == "" })
}

func (w *world) steps(n int) {
	for range n {
		all := w.partitions()
		tp := all[w.rng.IntN(len(all))]
		switch roll := w.rng.IntN(100); {
		case roll < 20:
			w.write(tp, nil)
		case roll < 92:
			w.transact(w.ids[w.rng.IntN(len(w.ids))], tp)
		case w.compacted(tp.Topic):
			w.clean(tp, 1+w.rng.Int32N(2))
		case roll < 93:
			w.purge(tp)
		}
	}
}

func (w *world) purge(tp fsm.TP) {
	l := w.logs[tp]
	l.start += w.rng.Int64N(max(0, w.stable(tp)-l.start) + 1)
}

func (w *world) runRandomSteps() { w.steps(w.rng.IntN(w.busy + 1)) }

// write appends a batch. Those of compacted topics have one record.
func (w *world) write(tp fsm.TP, of *worldTransaction) {
	l, it := w.logs[tp], &worldItem{of: of}
	var records []kafkawire.Record
	for i := range 1 + w.rng.Int64N(3) {
		r := record{l.end.Offset + i, fmt.Sprint("k", w.rng.IntN(6)), fmt.Sprint("v", w.rng.Uint32())}
		payload := append(binary.AppendVarint(nil, int64(len(r.Key))), r.Key...)
		if w.compacted(tp.Topic) && w.rng.IntN(3) == 0 {
			r.Value, payload = "", binary.AppendVarint(payload, -1)
		} else {
			payload = append(binary.AppendVarint(payload, int64(len(r.Value))), r.Value...)
		}
		it.records, records = append(it.records, r), append(records, kafkawire.Record{TimestampMs: w.nowMs, Payload: append(payload, 0)})
		if w.compacted(tp.Topic) {
			break
		}
	}
	b := kafkawire.Batch(must(kafkawire.AppendBatch(nil, 0, records, 7, 0, 0)))
	if of == nil {
		it.Item = l.end.Place(tp.Topic, b)
	} else {
		kafkawire.MarkTransactional(b)
		it.Item = l.end.PlaceIn(of.writer, of.unmarked[tp], b)
		of.unmarked[tp] += it.Count
	}
	w.append(tp, it)
}

func (w *world) append(tp fsm.TP, it *worldItem) {
	l := w.logs[tp]
	head, body := it.Wire(tp.Topic)
	binary.BigEndian.PutUint64(head[:], uint64(it.Base))
	l.end, it.cleaned = l.end.Advance(it.Item), map[int32]int{}
	it.Batch, l.items = append(head[:], body...), append(l.items, it)
}

// transact takes the next step of a transactional id.
func (w *world) transact(id *worldID, tp fsm.TP) {
	switch t := id.current; {
	case t == nil || t.outcome != partlog.Undecided && len(t.unmarked) == 0:
		w.number++
		id.writer.Turn++
		if t == nil || w.rng.IntN(4) == 0 {
			id.writer = partlog.NewWriter(worldSeed + w.number)
		}
		id.current = &worldTransaction{writer: id.writer, unmarked: map[fsm.TP]int32{}}
	case t.outcome != partlog.Undecided:
		tp = slices.MinFunc(slices.Collect(maps.Keys(t.unmarked)), fsm.TP.Compare)
		w.append(tp, &worldItem{Item: w.logs[tp].end.NewMarker(t.writer, t.outcome), of: t})
		delete(t.unmarked, tp)
	case w.rng.IntN(3) > 0:
		w.write(tp, t)
	case w.rng.IntN(4) == 0:
		t.outcome = partlog.Abort
	default:
		w.commits++
		t.outcome, t.commit = partlog.Commit, w.commits
	}
}

func (w *world) stable(tp fsm.TP) int64 {
	for _, it := range w.logs[tp].items {
		if it.of != nil && it.of.unmarked[tp] > 0 {
			return it.Base
		}
	}
	return w.logs[tp].end.Offset
}

// clean runs one pass of a node's log cleaner. It skips the newest batch, and needs two passes to remove a tombstone.
func (w *world) clean(tp fsm.TP, node int32) {
	below, later := min(w.stable(tp), w.logs[tp].end.Offset-1), map[string]bool{}
	for _, it := range slices.Backward(w.logs[tp].items) {
		if it.Base >= below || it.records == nil || it.cleaned[node] == 2 {
			continue
		}
		r, aborted := it.records[0], it.of != nil && it.of.outcome == partlog.Abort
		expired := r.Value == "" && it.cleaned[node] == 1 && w.topics[tp.Topic].Config["delete.retention.ms"] == "0"
		if it.cleaned[node] = 1; aborted || expired || later[r.Key] {
			it.cleaned[node] = 2
		}
		later[r.Key] = later[r.Key] || !aborted
	}
}

var bankOffset = format.GroupTP{Group: "bank\xff", Topic: 1}

func (w *world) Restoring(context.Context) (bool, error) { return false, nil }

func (w *world) Now() (time.Time, bool) {
	w.nowMs++
	return time.UnixMilli(w.nowMs), true
}

func (w *world) truth() *truth {
	if w.truths[w.nowMs] == nil {
		w.truths[w.nowMs] = &truth{starts: map[fsm.TP]int64{}, ends: map[fsm.TP]int64{}}
	}
	return w.truths[w.nowMs]
}

func (w *world) Catalog(context.Context) (*Catalog, error) {
	w.runRandomSteps()
	c := &Catalog{Origin: testFolder, LatestTxns: map[int64]LatestTxn{}, NextWriter: partlog.NewWriter(worldSeed + w.number + 1),
		State: format.State{Cluster: format.Cluster{CatalogVersion: w.version, Defaults: map[string]string{"delete.retention.ms": "86400000"}},
			Topics: maps.Clone(w.topics), Offsets: map[format.GroupTP]format.Offset{bankOffset: {Offset: w.commits, Metadata: "\xfe"}}}}
	for _, id := range w.ids {
		if id.current != nil {
			c.LatestTxns[id.writer.Producer] = LatestTxn{id.writer.Turn, id.current.outcome}
		}
	}
	w.describe(c)
	w.truth().commits = w.commits
	for tp, l := range w.logs {
		w.truth().starts[tp] = l.start
	}
	return c, nil
}

func (w *world) Logs(context.Context) (map[fsm.TP]Log, error) {
	all := make(map[fsm.TP]Log)
	for _, tp := range w.partitions() {
		w.runRandomSteps()
		l := w.logs[tp]
		all[tp], w.truth().ends[tp] = Log{TP: tp, Start: l.start, End: l.end.Offset, Hash: l.end.Hash}, l.end.Offset
	}
	return all, nil
}

func (w *world) Sources(fsm.TP) []int32 { return []int32{1, 2} }

func (w *world) Read(_ context.Context, node int32, tp fsm.TP, from int64) (repair.Stretch, error) {
	if w.meanwhile != nil {
		w.meanwhile()
	}
	w.runRandomSteps()
	if w.down[node] {
		return repair.Stretch{}, errors.New("it is down")
	}
	w.reads++
	l, stable := w.logs[tp], w.stable(tp)
	s := repair.Stretch{Start: l.start, End: l.end.Offset, Gaps: w.compacted(tp.Topic)}
	left := 2 + w.rng.IntN(20)
	for _, it := range l.items {
		if from < l.start || it.End() <= from || it.cleaned[node] == 2 {
			continue
		}
		if s.Batches == nil {
			s.TxnStatuses = broker.TxnStatuses{Stable: stable, Decided: it.Base < stable}
		}
		left--
		if left < 0 || s.TxnStatuses.Decided && it.Base >= stable {
			break
		}
		if s.Batches = append(s.Batches, it.Batch...); s.TxnStatuses.Decided && it.records != nil && it.of != nil && it.of.outcome == partlog.Abort {
			s.TxnStatuses.Aborted = append(s.TxnStatuses.Aborted, it.Base)
		}
	}
	if w.editStretch != nil {
		w.editStretch(node, &s)
	}
	return s, nil
}

// want returns the records from an offset on that a restore of the point at timeMs must produce.
func (w *world) want(tp fsm.TP, from, timeMs int64) (all []record) {
	was := w.truths[timeMs]
	for _, it := range w.logs[tp].items {
		counts := it.of == nil && it.Base < was.ends[tp] || it.of != nil && it.of.outcome == partlog.Commit && it.of.commit <= was.commits
		for _, r := range it.records {
			if counts && r.Offset >= from {
				all = append(all, r)
			}
		}
	}
	return all
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
