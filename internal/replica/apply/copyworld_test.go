package apply

import (
	"context"
	"encoding/binary"
	"sync"
	"testing"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/repair"
	"lockstep/kafkawire"
)

// twin is a peer whose broker has the committed logs, from a log start on.
type twin struct {
	w *world

	mu    sync.Mutex
	start map[fsm.TP]int64
	ends  map[fsm.TP]int64 // log ends of the incomplete ones
	asked int
}

func (p *twin) Sources(fsm.TP) []int32 { return []int32{2} }

func (p *twin) Call(_ context.Context, _ int32, _ uint8, payload []byte) ([]byte, error) {
	req := decodeCopyRequest(payload)
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.asked++
	a := copyResponse{start: p.start[req.tp]}
	limit, short := p.ends[req.tp]
	for _, it := range p.w.want[req.tp] {
		if short && it.Base >= limit {
			break
		}
		a.end = it.End()
		if it.End() > max(req.from, a.start) && len(a.batches) < int(req.max) {
			raw := it.WireBytes(req.tp.Topic)
			binary.BigEndian.PutUint64(raw, uint64(it.Base))
			a.batches = append(a.batches, raw...)
		}
	}
	if req.from < a.start {
		a.status, a.batches = copyBelowStart, nil
	}
	a.end = max(a.end, a.start)
	return a.encode(), nil
}

// The messages of a copy, as package repair describes them.
type (
	copyRequest struct {
		tp   fsm.TP
		from int64
		max  int32
	}
	copyResponse struct {
		status     byte
		start, end int64
		batches    []byte
	}
)

// The statuses of a copyResponse.
const (
	copyOK byte = iota
	copyNotReady
	copyBelowStart
	copyUnknown
	copyGaps
)

func (r copyRequest) encode() []byte {
	b := binary.BigEndian.AppendUint64([]byte{1}, r.tp.Topic)
	b = binary.BigEndian.AppendUint32(b, uint32(r.tp.Partition))
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, uint64(r.from)), uint32(r.max))
}

func decodeCopyRequest(b []byte) copyRequest {
	return copyRequest{fsm.TP{Topic: binary.BigEndian.Uint64(b[1:]), Partition: int32(binary.BigEndian.Uint32(b[9:]))},
		int64(binary.BigEndian.Uint64(b[13:])), int32(binary.BigEndian.Uint32(b[21:]))}
}

func (a copyResponse) encode() []byte {
	b := binary.BigEndian.AppendUint64([]byte{1, a.status}, uint64(a.start))
	return append(binary.BigEndian.AppendUint64(b, uint64(a.end)), a.batches...)
}

// newCopyingWorld has a trusting world with a fetcher that asks a twin.
func newCopyingWorld(t *testing.T) (*world, *twin) {
	t.Helper()
	w := newTrustingWorld(t, 1, nil)
	p := &twin{w: w, start: make(map[fsm.TP]int64), ends: make(map[fsm.TP]int64)}
	w.edit = func(a *wired) {
		quickly(a)
		a.CopyFrom(repair.CopyConfig{Peers: p, Broker: w.local, Method: 17})
	}
	w.restart()
	return w, p
}

// TestWipedBrokerIsCopied moves the checkpoint, wipes the broker, and copies from a peer what
// the log no longer holds.
func TestWipedBrokerIsCopied(t *testing.T) {
	w, p := newCopyingWorld(t)
	w.open(1, 1, "a", 0, 1)
	w.send(tpA, 20)
	w.send(tpB, 20)
	w.settled()
	w.based(1)
	p.mu.Lock()
	p.start[tpB] = w.want[tpB][7].Base
	p.mu.Unlock()
	w.stop()
	w.broker.stop()
	w.broker.wipe()
	w.broker.start()
	w.start()
	w.send(tpA, 2)
	w.send(tpB, 2)
	for _, tp := range []fsm.TP{tpA, tpB} {
		if err := w.visible(tp, w.end(tp)); err != nil {
			t.Fatalf("%s: %v", tp, err)
		}
	}
	w.paths(map[Path]uint64{PathWiped: 2, PathQuarantine: 0})
	if p.asked == 0 {
		t.Fatal("no peer was asked")
	}
	for tp, from := range map[fsm.TP]int{tpA: 0, tpB: 7} {
		start, end, err := w.local.LogEnd(t.Context(), "a", tp.Partition)
		if err != nil || start != w.want[tp][from].Base || end != w.end(tp) {
			t.Errorf("%s: log %d to %d, %v, want %d to %d", tp, start, end, err, w.want[tp][from].Base, w.end(tp))
		}
		log := w.local.brokerLog(t, "a", tp.Partition)
		if len(log) != len(w.want[tp])-from {
			t.Fatalf("%s: %d batches, want %d", tp, len(log), len(w.want[tp])-from)
		}
		for i, b := range log {
			if diff := w.want[tp][from+i].Compare(tp.Topic, b, false); diff != "" {
				t.Errorf("%s: batch %d %s", tp, i, diff)
			}
		}
	}
	if c := w.applier.CopyProgress(); len(c.Partitions) != 0 || c.TotalBytes == 0 {
		t.Errorf("progress after the copies: %+v", c)
	}
	// It serves other nodes' requests, and keeps its log starts after a restart.
	w.based(1)
	w.restart()
	if err := w.visible(tpB, w.end(tpB)); err != nil {
		t.Fatal(err)
	}
	answer := w.askCopy(copyRequest{tpB, 0, 1 << 20})
	if answer.status != copyBelowStart || answer.start != w.want[tpB][7].Base {
		t.Errorf("a request below the log start: %+v", answer)
	}
}

func (w *world) askCopy(req copyRequest) copyResponse {
	w.t.Helper()
	b, err := w.applier.HandleCopy(w.t.Context(), req.encode())
	if err != nil {
		w.t.Fatal(err)
	}
	return copyResponse{b[1], int64(binary.BigEndian.Uint64(b[2:])), int64(binary.BigEndian.Uint64(b[10:])), b[18:]}
}

func TestReadyLanesAnswerRequestsForCopies(t *testing.T) {
	w, _ := newCopyingWorld(t)
	w.open(1, 1, "a", 0)
	w.send(tpA, 30)
	w.settled()
	var got []kafkawire.Batch
	for next := int64(0); next < w.end(tpA); {
		answer := w.askCopy(copyRequest{tpA, next, 300})
		if answer.status != copyOK || answer.end != w.end(tpA) || len(answer.batches) == 0 {
			t.Fatalf("from offset %d: %+v", next, answer)
		}
		for raw := answer.batches; len(raw) > 0; {
			b, rest, err := kafkawire.ParseBatch(raw)
			if err != nil {
				t.Fatal(err)
			}
			got, raw, next = append(got, b), rest, partlog.LastOffset(b)+1
		}
	}
	for i, b := range got {
		if diff := w.want[tpA][i].Compare(tpA.Topic, b, false); diff != "" {
			t.Errorf("batch %d %s", i, diff)
		}
	}
	if len(got) != 30 {
		t.Errorf("%d batches", len(got))
	}
	if a := w.askCopy(copyRequest{tpA, w.end(tpA), 300}); a.status != copyOK || len(a.batches) > 0 || a.end != w.end(tpA) {
		t.Errorf("at the end: %+v", a)
	}
	if a := w.askCopy(copyRequest{tpB, 0, 300}); a.status != copyUnknown {
		t.Errorf("a partition that is not here: %+v", a)
	}
	w.applier.lane(tpA).startQuarantine("for the test")
	w.await("it is quarantined", func() bool { return !w.applier.Ready(tpA, 0) })
	if a := w.askCopy(copyRequest{tpA, 0, 300}); a.status != copyNotReady {
		t.Errorf("quarantined: %+v", a)
	}
	if _, err := w.applier.HandleCopy(t.Context(), []byte("nonsense")); err == nil {
		t.Error("nonsense was answered")
	}
}

// The response says that a compacted log has offset gaps, because the peer may not know the topic's
// settings yet.
func TestCopiesOfCompactedLogsSaySo(t *testing.T) {
	w, p := newCopyingWorld(t)
	w.edit = func(a *wired) {
		quickly(a)
		a.CopyFrom(repair.CopyConfig{Peers: p, Broker: w.local, Method: 17})
	}
	w.restart()
	w.open(1, 1, "a", 0)
	w.send(tpA, 3)
	w.settled()
	want := func(what string, want byte) {
		t.Helper()
		if got := w.askCopy(copyRequest{tpA, 0, 1 << 20}); got.status != want || len(got.batches) == 0 {
			t.Errorf("%s: %v with %d bytes, want %v", what, got.status, len(got.batches), want)
		}
	}
	want("a whole log", copyOK)
	open := w.applier.topics.Opened(1)
	if err := w.applier.topics.NoteCompacted(open); err != nil {
		t.Fatal(err)
	}
	want("compacted by default", copyGaps)
	w.setConfig(1, 1, map[string]string{"cleanup.policy": "compact"}, 1)
	w.settled()
	want("compacted by its settings", copyGaps)
}

// An interrupted copy of a compacted log may end inside a batch that the Raft log still has.
// Then only the rest of the batch is appended, without a quarantine.
func TestCompactedCopyThatEndsInsideABatch(t *testing.T) {
	for _, mine := range []bool{true, false} {
		w := newTrustingWorld(t, 1, nil)
		w.openWith(map[string]string{"cleanup.policy": "compact"})
		w.send(tpA, 4)
		w.settled()
		w.stop()
		w.commit(1, w.appendCmd(tpA, 9, 20))
		it := w.want[tpA][len(w.want[tpA])-1]
		w.commit(1, w.appendCmd(tpA, 2, 30))
		stored, _, err := kafkawire.ParseBatch(it.WireBytes(1))
		if err != nil {
			t.Fatal(err)
		}
		var all []kafkawire.Record
		if err := kafkawire.VisitRecords(stored, 1<<20, func(r kafkawire.Record) bool { all = append(all, r); return true }); err != nil {
			t.Fatal(err)
		}
		for i := range int32(4) {
			epoch, seq := it.Epoch, it.Sequence+i
			if !mine { // another cluster wrote it
				epoch, seq = it.Epoch+1, i
			}
			raw, err := kafkawire.AppendBatch(nil, 0, all[i:i+1], stored.ProducerID(), epoch, seq)
			if err != nil {
				t.Fatal(err)
			}
			if r := w.local.rawAppend(t, "a", 0, raw); r.Err != nil || r.Code != 0 {
				t.Fatalf("%+v", r)
			}
		}
		w.start()
		if !mine {
			w.wantQuarantine(tpA, "inside the committed batch")
			continue
		}
		if err := w.visible(tpA, w.end(tpA)); err != nil {
			t.Fatal(err)
		}
		w.await("it is ready", func() bool { return w.applier.Ready(tpA, w.end(tpA)) })
		var got []kafkawire.Record
		for _, b := range w.local.brokerLog(t, "a", 0) {
			if b.BaseOffset() >= it.Base && b.BaseOffset() < it.End() {
				if err := kafkawire.VisitRecords(b, 1<<20, func(r kafkawire.Record) bool { got = append(got, r); return true }); err != nil {
					t.Fatal(err)
				}
			}
		}
		if len(got) != 9 {
			t.Fatalf("%d records", len(got))
		}
		for i := range got {
			if got[i].TimestampMs != all[i].TimestampMs || string(got[i].Payload) != string(all[i].Payload) {
				t.Errorf("record %d differs", i)
			}
		}
		w.await("nothing is held", func() bool { return w.applier.Status(1).QueuedBytes == 0 && w.applier.Status(1).QueuedBatches == 0 })
		w.restart()
		if err := w.visible(tpA, w.end(tpA)); err != nil {
			t.Fatal(err)
		}
	}
}
