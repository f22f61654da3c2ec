package repair

import (
	"bytes"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/configs"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
	"lockstep/transport"
)

func TestFourLanesCopyAtOnce(t *testing.T) {
	w := newCopyWorld(t, false)
	w.many(20)
	w.peer(2)
	const lanes = 9
	var now, most atomic.Int32
	entered, gate := make(chan struct{}, lanes), make(chan struct{})
	w.peers.hook = func() {
		most.Store(max(most.Load(), now.Add(1)))
		entered <- struct{}{}
		<-gate
		now.Add(-1)
	}
	done := make(chan error, lanes)
	for range lanes {
		go func() {
			done <- w.c.Fill(copyContext(t), w.p, 0, nil, w.want(), func(int64, kafkawire.Batch) error { return nil })
		}()
	}
	for range minParallelCopies {
		<-entered
	}
	select {
	case <-entered:
		t.Error("a fifth lane copies")
	case <-time.After(20 * time.Millisecond):
	}
	go func() {
		for range entered {
		}
	}()
	close(gate)
	for range lanes {
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
	if most.Load() > minParallelCopies {
		t.Errorf("%d lanes copied at once", most.Load())
	}
	close(entered)
}

func TestCopyProgressOnTheWay(t *testing.T) {
	w := newCopyWorld(t, false)
	w.many(40)
	w.peer(2)
	calls := 0
	var at CopyProgress
	w.peers.hook = func() {
		calls++
		if calls == 4 {
			at = w.c.progress(time.Now().Add(time.Second))
		}
	}
	if err := w.fill(copyContext(t)); err != nil {
		t.Fatal(err)
	}
	if len(at.Partitions) != 1 || at.Percent <= 0 || at.Percent >= 100 || at.BytesPerSecond <= 0 || at.Left <= 0 {
		t.Fatalf("progress: %+v", at)
	}
	p := at.Partitions[0]
	if p.Topic != "copied" || p.Partition != copyTP.Partition || p.Peer != 2 || p.From != 0 || p.At <= 0 || p.At >= p.To ||
		p.To != w.want().NextOffset || p.Bytes < 2<<20 || p.Started.IsZero() {
		t.Errorf("partition: %+v", p)
	}
}

func TestCopyMessagesRoundTrip(t *testing.T) {
	req := copyRequest{tp: copyTP, from: 1 << 40, max: 5}
	if got, err := decodeCopyRequest(req.encode()); err != nil || got != req {
		t.Errorf("%+v, %v", got, err)
	}
	ans := copyResponse{status: copyOK, start: 3, end: 1 << 41, batches: []byte("batches")}
	got, err := decodeCopyResponse(ans.encode())
	if err != nil || got.status != ans.status || got.start != 3 || got.end != ans.end || string(got.batches) != "batches" {
		t.Errorf("%+v, %v", got, err)
	}
	for _, bad := range [][]byte{nil, {1}, req.encode()[:24], append(req.encode(), 0), append([]byte{2}, req.encode()[1:]...)} {
		if _, err := decodeCopyRequest(bad); !errors.Is(err, errCopyMessage) {
			t.Errorf("request %x: %v", bad, err)
		}
	}
	for _, bad := range []copyResponse{{status: 9}, {start: -1}, {start: 3, end: 2}, {status: copyNotReady, batches: []byte{1}}} {
		if _, err := decodeCopyResponse(bad.encode()); !errors.Is(err, errCopyMessage) {
			t.Errorf("answer %+v: %v", bad, err)
		}
	}
}

func FuzzCopyMessages(f *testing.F) {
	f.Add(copyRequest{tp: copyTP, from: 9, max: 5}.encode())
	f.Add(copyResponse{end: 9, batches: []byte{1, 2, 3}}.encode())
	f.Add(copyResponse{end: 9, batches: []byte{1}, transactions: true, txnStatuses: broker.TxnStatuses{Stable: 7, Decided: true, Aborted: []int64{2, 5}}}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if req, err := decodeCopyRequest(b); err == nil && !bytes.Equal(req.encode(), b) {
			t.Errorf("request %x became %x", b, req.encode())
		}
		if ans, err := decodeCopyResponse(b); err == nil && !bytes.Equal(ans.encode(), b) {
			t.Errorf("answer %x became %x", b, ans.encode())
		}
	})
}

// Whatever a peer returns, only batches of its log are appended, and nothing panics.
func FuzzCopyFromAPeer(f *testing.F) {
	w := newCopyWorld(&testing.T{}, false)
	w.commit(3, 10)
	w.commit(2, 10)
	f.Add(bytes.Join([][]byte{w.full.batches[0], w.full.batches[1]}, nil), false)
	f.Add([]byte(rewritten(w.full.batches[0], nil, 0)), true)
	f.Fuzz(func(t *testing.T, raw []byte, compacted bool) {
		w.p.compacted.Store(compacted)
		r := &copyRun{fetcher: w.c, p: w.p, want: w.want(), push: func(int64, kafkawire.Batch) error { return nil }}
		s := &peerCopy{r: r, open: make(openWriters)}
		if err := s.takeAll(t.Context(), &copyResponse{batches: raw}); err == nil && s.at.Offset > w.want().NextOffset {
			t.Fatalf("took up to %d", s.at.Offset)
		}
	})
}

func TestRateLimiterSpreadsRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &rateLimiter{rate: 1000}
		if d := b.reserve(1000); d != 0 {
			t.Errorf("the first second's bytes wait %v", d)
		}
		if d := b.reserve(500); d != 500*time.Millisecond {
			t.Errorf("500 more wait %v", d)
		}
		if d := b.reserve(500); d != time.Second {
			t.Errorf("500 behind them wait %v", d)
		}
		<-time.After(1500 * time.Millisecond)
		if d := b.reserve(600); d != 100*time.Millisecond {
			t.Errorf("600 after 1.5 s wait %v", d)
		}
		<-time.After(time.Hour)
		if d := b.reserve(1200); d != 200*time.Millisecond {
			t.Errorf("an idle hour is worth more than a second: %v", d)
		}
		if d := new(rateLimiter).reserve(1 << 60); d != 0 {
			t.Errorf("no rate waits %v", d)
		}
	})
}

// A response with the largest batch fits into a message between nodes.
func TestLargestBatchFitsAMessage(t *testing.T) {
	const largestBatch = int(configs.MaxEntryBytesCeiling)
	if n := copyResponseLen + largestBatch; n > transport.MaxResponse {
		t.Errorf("%d bytes do not fit %d", n, transport.MaxResponse)
	}
}
