package apply

import (
	"bytes"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/testdir"
	"lockstep/internal/testkit/weakbroker"
	"lockstep/kafkawire"
)

// world is one node: logs, the state machines that Raft would apply to, a
// broker and the applier between them.
type world struct {
	t       *testing.T
	cfg     Config
	broker  *testBroker
	local   *local
	played  *playedBroker // has the logs in place of broker; nil: none
	applier *wired
	logs    map[uint32]*memLog
	heads   map[uint32]*fsm.Group

	peer fetcher               // source of copies; nil: none
	edit func(*wired)          // changes each applier before Open
	weak []weakbroker.Weakness // of the broker, as the applier sees it

	names  map[uint64]string
	groups map[fsm.TP]uint32
	mu     sync.Mutex
	want   map[fsm.TP][]backlog.Item // everything that was appended; guarded by mu
	level  uint64
	fill   byte
}

// newWorld has groups numbered from 1 and a running applier.
func newWorld(t *testing.T, groups uint32, edit func(*Config)) *world {
	w := &world{}
	w.setUp(t, groups, edit)
	return w
}

func (w *world) setUp(t *testing.T, groups uint32, edit func(*Config)) {
	w.t, w.broker, w.logs, w.heads = t, newTestBroker(t), make(map[uint32]*memLog), make(map[uint32]*fsm.Group)
	w.names, w.groups, w.want = make(map[uint64]string), make(map[fsm.TP]uint32), make(map[fsm.TP][]backlog.Item)
	w.local = newLocal(t, w.weakened(w.broker.addr))
	for id := uint32(1); id <= groups; id++ {
		w.group(id)
	}
	w.cfg = Config{Broker: w.local, DataDir: testdir.InMemory(t), Logger: hclog.New(&hclog.LoggerOptions{Level: hclog.Debug, Output: &testLog{t: t}})}
	if edit != nil {
		edit(&w.cfg)
	}
	w.start()
	t.Cleanup(w.stop)
}

// weakened returns an address at which the broker has the world's weaknesses.
func (w *world) weakened(addr string) string {
	if len(w.weak) == 0 {
		return addr
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(weakbroker.Serve(ln, addr, w.weak...).Close)
	return ln.Addr().String()
}

func (w *world) group(id uint32) { w.logs[id], w.heads[id] = &memLog{group: id}, fsm.NewGroup(id) }

// testLog writes log lines to the test that they belong to, while it runs.
type testLog struct{ t *testing.T }

func (l *testLog) Write(p []byte) (int, error) {
	if l.t.Context().Err() == nil {
		l.t.Log(strings.TrimSpace(string(p)))
	}
	return len(p), nil
}

func (w *world) start() {
	w.t.Helper()
	w.applier = wire(w.cfg)
	if w.peer != nil {
		w.applier.fetcher = w.peer
	}
	if w.edit != nil {
		w.edit(w.applier)
	}
	logs := make(map[uint32]Log)
	for id, l := range w.logs {
		logs[id] = l
	}
	if err := w.applier.Open(logs); err != nil {
		w.t.Fatal(err)
	}
}

// stop closes the applier, which must end every work.
func (w *world) stop() {
	w.t.Helper()
	done := make(chan error, 1)
	go func() { done <- w.applier.Close() }()
	select {
	case err := <-done:
		if err != nil {
			w.t.Error(err)
		}
	case <-time.After(testWait):
		w.t.Fatal("the applier does not close")
	}
}

func (w *world) restart() {
	w.t.Helper()
	w.stop()
	w.start()
}

// commit puts commands in a group's log and applies them to its head.
func (w *world) commit(group uint32, cmds ...fsm.Command) []fsm.Result {
	w.t.Helper()
	results := w.commitSilently(group, cmds...)
	w.logs[group].applied.Set(w.heads[group].Index)
	return results
}

// commitSilently does not show the commit to the applier yet.
func (w *world) commitSilently(group uint32, cmds ...fsm.Command) []fsm.Result {
	w.t.Helper()
	data := fsm.EncodeEntry(1, cmds)
	index := w.logs[group].add(data)
	applied, err := w.heads[group].Apply(index, data)
	if err != nil {
		w.t.Fatal(err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range applied.Results {
		for _, it := range applied.Items {
			if it.Command == r.At {
				w.want[it.TP] = append(w.want[it.TP], backlog.Committed(&it))
			}
		}
		if r.Kind == fsm.KindTruncate && r.Verdict == fsm.Done {
			w.want[r.TP] = slices.DeleteFunc(w.want[r.TP], func(it backlog.Item) bool { return it.Base >= r.BaseOffset })
		}
	}
	return applied.Results
}

// open opens partitions of a topic in a group.
func (w *world) open(group uint32, topic uint64, name string, parts ...int32) {
	w.t.Helper()
	w.level++
	w.names[topic] = name
	total := int32(0)
	for tp := range w.groups {
		if tp.Topic == topic {
			total = max(total, tp.Partition+1)
		}
	}
	for _, n := range parts {
		w.groups[fsm.TP{Topic: topic, Partition: n}] = group
		total = max(total, n+1)
	}
	w.commit(group, fsm.Control(fsm.KindOpen, fsm.Open{CatalogIndex: w.level, Topic: topic, Name: name, Total: total, Partitions: parts}))
}

// closeTopic closes a topic in one group.
func (w *world) closeTopic(group uint32, topic uint64) {
	w.t.Helper()
	w.level++
	w.commit(group, fsm.Control(fsm.KindClose, fsm.Close{CatalogIndex: w.level, Topic: topic, Name: w.names[topic]}))

	w.mu.Lock()
	defer w.mu.Unlock()
	for tp, g := range w.groups {
		if tp.Topic == topic && g == group {
			delete(w.groups, tp)
			delete(w.want, tp)
		}
	}
}

// appendCmd appends a unique batch.
func (w *world) appendCmd(tp fsm.TP, count int32, size int) fsm.Command {
	w.fill++
	return fsm.AppendCommand(tp, makeBatch(count, size, w.fill))
}

// send commits n batches of a partition, one entry each.
func (w *world) send(tp fsm.TP, n int) {
	w.t.Helper()
	for range n {
		w.commit(w.groups[tp], w.appendCmd(tp, int32(1+len(w.want[tp])%3), 20+len(w.want[tp])%50))
	}
}

func (w *world) end(tp fsm.TP) int64 { return w.heads[w.groups[tp]].Partitions[tp].NextOffset }

// visible waits until the broker has everything below end.
func (w *world) visible(tp fsm.TP, end int64) error {
	w.t.Helper()
	w.dealt(w.groups[tp])
	ch := make(chan error, 2)
	w.applier.WhenVisible(tp, end, func(err error) { ch <- err })
	select {
	case err := <-ch:
		return err
	case <-time.After(testWait):
		w.t.Fatalf("%s %s is not visible up to %d: %+v", w.names[tp.Topic], tp, end, w.applier.Status(w.groups[tp]))
		return nil
	}
}

// dealt waits until the feeder has dispatched every entry of a group.
func (w *world) dealt(group uint32) {
	w.t.Helper()
	w.await("the feeder follows", func() bool {
		f := w.applier.feeders[group]
		f.mu.Lock()
		defer f.mu.Unlock()
		return f.cursor >= w.logs[group].applied.Get()
	})
}

// await checks again after every announced change, and at intervals, because some changes are
// not announced.
func (w *world) await(what string, ok func() bool) {
	w.t.Helper()
	timeout := time.After(testWait)
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for !ok() {
		_, changed := w.applier.Changes().Changed()
		select {
		case <-changed:
		case <-tick.C:
		case <-timeout:
			w.t.Fatalf("never came: %s", what)
		}
	}
}

// settled waits until the broker has everything, then compares its logs with the state
// machines.
func (w *world) settled() {
	w.t.Helper()
	for _, tp := range w.partitions() {
		if err := w.visible(tp, w.end(tp)); err != nil {
			w.t.Fatalf("%s: %v: %+v", tp, err, w.applier.Status(w.groups[tp]).Offline)
		}
	}
	for _, tp := range w.partitions() {
		w.await(tp.String()+" is ready", func() bool { return w.applier.Ready(tp, w.end(tp)) })
		w.compare(tp)
	}
	for id := range w.logs {
		w.await("nothing is held any more", func() bool {
			s := w.applier.Status(id)
			return s.QueuedBytes == 0 && s.QueuedBatches == 0 && len(s.Offline) == 0 && s.BrokerApplied == w.logs[id].applied.Get()
		})
	}
}

func (w *world) partitions() []fsm.TP {
	var tps []fsm.TP
	for tp := range w.groups {
		tps = append(tps, tp)
	}
	slices.SortFunc(tps, func(a, b fsm.TP) int { return strings.Compare(a.String(), b.String()) })
	return tps
}

// compare compares a partition on the broker with the state machine: offsets, the hash, and
// every byte that the broker does not write.
func (w *world) compare(tp fsm.TP) {
	w.t.Helper()
	var got []kafkawire.Batch
	if w.played != nil {
		got = w.played.batches(w.names[tp.Topic], tp.Partition)
	} else {
		got = w.local.brokerLog(w.t, w.names[tp.Topic], tp.Partition)
	}
	if len(got) != len(w.want[tp]) {
		w.t.Fatalf("%s: the broker has %d batches, %d were committed", tp, len(got), len(w.want[tp]))
	}
	var hash uint64
	for i, b := range got {
		it := w.want[tp][i]
		want := it.WireBytes(tp.Topic)
		same := b.BaseOffset() == it.Base && b.CRC() == it.CRC && bytes.Equal(b[8:12], want[8:12]) && bytes.Equal(b[16:], want[16:])
		if it.Kind == partlog.Marker { // it has the broker's clock and the attempt
			same = partlog.Of(b).Header == it.Header
		}
		if !same {
			w.t.Fatalf("%s: batch %d at offset %d is not what was committed at %d", tp, i, b.BaseOffset(), it.Base)
		}
		hash = partlog.Position{Hash: hash}.Advance(partlog.Of(b)).Hash
	}
	if p := w.heads[w.groups[tp]].Partitions[tp]; p.Hash != hash {
		w.t.Fatalf("%s: the broker's hash is %x, the state machine's %x", tp, hash, p.Hash)
	}
}

// quarantined waits until a partition is quarantined, and returns the reason.
func (w *world) quarantined(tp fsm.TP) string {
	w.t.Helper()
	var reason string
	w.await(tp.String()+" is quarantined", func() bool {
		w.applier.NoteLeaderApplied(w.groups[tp], w.logs[w.groups[tp]].applied.Get()) // some findings wait for it
		for _, p := range w.applier.Status(w.groups[tp]).Offline {
			if p.TopicID == tp.Topic && p.Partition == tp.Partition && p.State == replicastate.Quarantined {
				reason = p.Reason
				return true
			}
		}
		return false
	})
	if w.applier.Ready(tp, 0) {
		w.t.Errorf("%s is quarantined and ready", tp)
	}
	return reason
}

// refusedAt waits until the applier reports the refusal of the batch at an offset.
func (w *world) refusedAt(tp fsm.TP, offset int64) (r Refusal) {
	w.t.Helper()
	w.await(tp.String()+" is refused", func() bool {
		w.applier.NoteLeaderApplied(w.groups[tp], w.logs[w.groups[tp]].applied.Get())
		for _, r = range w.applier.Refusals() {
			if r.TP == tp {
				return true
			}
		}
		return false
	})
	if r.Offset != offset {
		w.t.Errorf("refused is %+v, want offset %d", r, offset)
	}
	if w.applier.Ready(tp, 0) {
		w.t.Errorf("%s is refused and ready", tp)
	}
	return r
}

func (w *world) wantQuarantine(tp fsm.TP, words string) {
	w.t.Helper()
	if reason := w.quarantined(tp); !strings.Contains(reason, words) {
		w.t.Errorf("%s is quarantined because %q, want %q", tp, reason, words)
	}
	if err := w.visible(tp, 1<<40); !errors.Is(err, ErrQuarantined) {
		w.t.Errorf("a waiter for %s got %v", tp, err)
	}
}
