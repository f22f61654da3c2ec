package repair

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// copyWorld is a committed partition and the brokers that hold it. The local one lacks batches.
type copyWorld struct {
	t     *testing.T
	group *fsm.Group
	index uint64
	full  *partLog // what every broker should hold
	local *partLog
	peers *memPeers
	c     *Fetcher
	p     *memPartition
	rng   *rand.Rand
}

var copyTP = fsm.TP{Topic: 7, Partition: 3}

func newCopyWorld(t *testing.T, compacted bool) *copyWorld {
	w := &copyWorld{t: t, group: fsm.NewGroup(1), full: &partLog{}, local: &partLog{}, rng: rand.New(rand.NewPCG(1, 2))}
	w.peers = &memPeers{w: w, logs: make(map[int32]*partLog), fail: make(map[int32]int), calls: make(map[int32]int), first: make(map[int32]int64),
		peerTrusts: make(map[int32]trustReport)}
	config := map[string]string{}
	if compacted {
		config["cleanup.policy"] = "compact"
	}
	open := &fsm.Open{CatalogIndex: 1, Topic: copyTP.Topic, Name: "copied", Total: 4, Partitions: []int32{copyTP.Partition}, Config: config}
	w.apply(fsm.Control(fsm.KindOpen, open))
	w.c = NewFetcher(context.Background(), CopyConfig{Peers: w.peers, Broker: w.local, Method: 17}, hclog.NewNullLogger())
	w.p = &memPartition{w: w, trust: NewReplicaTrust(copyTP, newTrustStore())}
	w.p.compacted.Store(compacted)
	return w
}

// memPartition is the partition that is copied and scrubbed, of which this node serves everything.
type memPartition struct {
	sourceGapsEnd int64

	w         *copyWorld
	trust     *ReplicaTrust
	compacted atomic.Bool
	onlyLost  bool
	lost      fsm.LostRanges
	stamps    bool // it has LogAppendTime
	gaps      int
	adopted   int64 // the end of a part that was adopted with transactions
	flatEnd   int64
	findings  []string // reasons of quarantines
	replaying bool     // the node has not read its Raft log to the end

	onCopyError func(problem string) // may be nil
}

func (p *memPartition) ShowCopyError(problem string) {
	if p.onCopyError != nil {
		p.onCopyError(problem)
	}
}

func (p *memPartition) TP() fsm.TP      { return copyTP }
func (p *memPartition) Topic() string   { return "copied" }
func (p *memPartition) Compacted() bool { return p.compacted.Load() }
func (p *memPartition) AsCommitted(raw []byte) []byte {
	return partlog.AsCommitted(copyTP.Topic, p.adopted, raw)
}
func (p *memPartition) AllowGaps(anywhere bool) error {
	p.onlyLost = !anywhere && (p.onlyLost || !p.Compacted())
	p.compacted.Store(true)
	return nil
}

func (p *memPartition) Gaps() Gaps {
	return Gaps{Some: p.Compacted(), Anywhere: p.Compacted() && !p.onlyLost, Lost: p.lost, SourceGapsEnd: p.sourceGapsEnd}
}
func (p *memPartition) UsesLogAppendTime() bool { return p.stamps }
func (p *memPartition) View() (View, int64, bool) {
	return View{Since: time.Unix(1, 0)}, p.w.want().NextOffset, true
}
func (p *memPartition) Committed() *fsm.Partition { return p.w.want() }
func (p *memPartition) Trust() *ReplicaTrust      { return p.trust }
func (p *memPartition) NoteLogStart(int64)        {}
func (p *memPartition) NoteGap() error            { p.gaps++; return nil }
func (p *memPartition) ServedEnd() (int64, bool)  { return p.w.local.end, true }
func (p *memPartition) Now() Moment               { return Moment{At: time.Now()} }
func (p *memPartition) ReadUpTo(Moment) bool      { return !p.replaying }
func (p *memPartition) WhyNotServing() string     { return "" }
func (p *memPartition) Reconnect(string)          {}
func (p *memPartition) Quarantine(reason string)  { p.findings = append(p.findings, reason) }

// produced is a stored batch as a producer sends it.
func produced(b kafkawire.Batch) []byte {
	raw := slices.Clone([]byte(b))
	clear(raw[:8])
	copy(raw[12:], "\xff\xff\xff\xff")
	return raw
}

func (w *copyWorld) apply(cmd fsm.Command) fsm.Applied {
	w.t.Helper()
	w.index++
	applied, err := w.group.Apply(w.index, fsm.EncodeEntry(1, []fsm.Command{cmd}))
	if err != nil {
		w.t.Fatal(err)
	}
	return applied
}

// noise has the bytes of record values.
var noise = func() []byte {
	rng, b := rand.New(rand.NewPCG(3, 4)), make([]byte, 4<<20)
	for i := 0; i < len(b); i += 8 {
		binary.BigEndian.PutUint64(b[i:], rng.Uint64())
	}
	return b
}()

// commit appends a batch of count records of size bytes each.
func (w *copyWorld) commit(count int32, size int) {
	w.t.Helper()
	var records []kafkawire.Record
	for range count {
		at := w.rng.IntN(len(noise) - size)
		value := noise[at : at+size]
		payload := append(binary.AppendVarint(nil, 1), byte('a'+w.rng.IntN(20)))
		payload = append(binary.AppendVarint(payload, int64(size)), value...)
		records = append(records, kafkawire.Record{TimestampMs: 1_700_000_000_000 + int64(w.index), Payload: append(payload, 0)})
	}
	codec := int8(0) // compressing noise takes time
	if size < 1000 {
		codec = int8(w.rng.IntN(5))
	}
	batch, err := kafkawire.AppendBatch(nil, codec, records, -1, -1, -1)
	if err != nil {
		w.t.Fatal(err)
	}
	w.store(fsm.AppendCommand(copyTP, batch))
}

// store commits a command, and gives its items to the complete log.
func (w *copyWorld) store(cmd fsm.Command) {
	w.t.Helper()
	a := w.apply(cmd)
	if a.Results[0].Verdict == fsm.Rejected {
		w.t.Fatalf("rejected: %+v", a.Results[0])
	}
	for _, it := range a.Items {
		if err := w.full.append(sent(it.Item)); err != nil {
			w.t.Fatal(err)
		}
	}
}

func (w *copyWorld) recover(number int16) {
	w.apply(fsm.Control(fsm.KindRecover, fsm.Recover{Number: number}))
}

// many commits enough batches for several hash points.
func (w *copyWorld) many(n int) {
	for range n {
		w.commit(int32(1+w.rng.IntN(9)), 25_000+w.rng.IntN(20_000))
	}
}

func (w *copyWorld) want() *fsm.Partition { return w.group.Partitions[copyTP] }

// peer gives a node the whole log.
func (w *copyWorld) peer(node int32) *partLog {
	p := w.full.copyOf(w.full.end)
	w.peers.logs[node] = p
	w.peers.order = append(w.peers.order, node)
	return p
}

// fill copies the batches that the local broker lacks.
func (w *copyWorld) fill(ctx context.Context) error {
	w.t.Helper()
	from := w.local.end
	return w.c.Fill(ctx, w.p, from, w.local.last(), w.want(), func(base int64, b kafkawire.Batch) error {
		if base != w.local.end {
			w.t.Fatalf("pushed offset %d, the log ends at %d", base, w.local.end)
		}
		if err := w.local.append(produced(b)); err != nil {
			w.t.Fatal(err)
		}
		if partlog.Of(b).ByCopyProducer() {
			w.p.flatEnd = w.local.end
		}
		return nil
	})
}

// same checks that the local broker has the peer's records.
func (w *copyWorld) same(p *partLog) {
	w.t.Helper()
	if w.local.end != w.want().NextOffset || w.local.epoch != w.want().Epoch && w.want().Sequence != 0 || w.local.seq != w.want().Sequence && w.want().Sequence != 0 {
		w.t.Fatalf("the log ends at %d with epoch %d sequence %d", w.local.end, w.local.epoch, w.local.seq)
	}
	got, want := w.local.records(w.t), p.records(w.t)
	for offset, rec := range want {
		if offset < w.want().NextOffset && got[offset] != rec {
			w.t.Fatalf("offset %d differs", offset)
		}
	}
	for offset := range got {
		if _, ok := want[offset]; !ok {
			w.t.Fatalf("offset %d is held and should not be", offset)
		}
	}
}

// memPeers responds from logs in memory.
type memPeers struct {
	w     *copyWorld
	mu    sync.Mutex
	order []int32
	logs  map[int32]*partLog
	fail  map[int32]int // calls that succeed before all others fail
	calls map[int32]int
	first map[int32]int64 // offset of the first request
	wait  func()          // called before each list of nodes
	limit int64           // end of the nodes' logs, if not 0
	hook  func()          // called within each request

	peerTrusts map[int32]trustReport
}

func (p *memPeers) Sources(tp fsm.TP) []int32 {
	if p.wait != nil {
		p.wait()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.order)
}

var errPeerDown = errors.New("the peer is down")

func (p *memPeers) Call(ctx context.Context, node int32, method uint8, payload []byte) ([]byte, error) {
	if payload[0] == trustVersion {
		return p.respondTrust(node, payload)
	}
	if p.hook != nil {
		p.hook()
	}
	p.mu.Lock()
	log, limit := p.logs[node], p.limit
	p.calls[node]++
	if n, ok := p.fail[node]; ok && p.calls[node] > n {
		p.mu.Unlock()
		return nil, errPeerDown
	}
	p.mu.Unlock()
	req, err := decodeCopyRequest(payload)
	if err != nil || method != 17 || req.tp != copyTP {
		return nil, errors.Join(fmt.Errorf("request %+v by method %d", req, method), err)
	}
	p.mu.Lock()
	if _, ok := p.first[node]; !ok {
		p.first[node] = req.from
	}
	p.mu.Unlock()
	return log.serve(req, limit), nil
}
