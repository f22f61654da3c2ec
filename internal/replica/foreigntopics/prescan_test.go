package foreigntopics

import (
	"context"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
)

func (b *memoryBroker) inspect(p *Prescan) *Content {
	b.t.Helper()
	b.served = 0
	content, err := New(1, nil, b).Continuing(p).Inspect(b.t.Context(), "t")
	if err != nil {
		b.t.Fatal(err)
	}
	return content
}

// prescan returns what a node has after the doctor has read the log.
func (b *memoryBroker) prescan() *Prescan {
	b.t.Helper()
	doctors, nodes := NewPrescan(b), NewPrescan(b)
	b.inspect(doctors)
	encoded, err := doctors.Encode()
	if err == nil {
		err = nodes.Decode(encoded)
	}
	if err != nil {
		b.t.Fatal(err)
	}
	return nodes
}

// filled returns a broker with an idle producer, 1, and a busy one, 2.
func filled(tb testing.TB, batches int) *memoryBroker {
	b := &memoryBroker{t: tb, uuid: 1, policy: "delete"}
	b.write(7, 1, 0)
	b.write(batches-7, 2, 0)
	return b
}

const wholeLog = 1 << 30

func compacted(b *memoryBroker) { b.policy = "compact" }

func createAgain(b *memoryBroker) {
	batches := len(b.log)
	b.uuid *= 2
	b.truncate(batches)
	b.write(1, 9, transactionalFlag)
	b.write(batches, 2, 0)
}

// rewriteAndClean hides a transaction below the marked offsets, and removes the batches at those.
func rewriteAndClean(b *memoryBroker) {
	b.truncate(3)
	b.write(1, 9, transactionalFlag)
	b.write(9, 3, 0)
	b.log = slices.Delete(b.log, len(b.log)-9, len(b.log)-5)
}

// changes happen before the doctor's reading, and between it and the takeover. most bounds the batches that the takeover reads.
var changes = map[string]struct {
	before, between func(*memoryBroker)
	most            int
}{
	"nothing":           {nil, func(*memoryBroker) {}, 1},
	"written":           {nil, func(b *memoryBroker) { b.write(2, 2, 0); b.write(40, 3, 0) }, 43},
	"truncated":         {nil, func(b *memoryBroker) { b.truncate(9) }, 30},
	"written anew":      {nil, func(b *memoryBroker) { b.truncate(9); b.write(12, 2, 0) }, 42},
	"expired in part":   {nil, func(b *memoryBroker) { b.start = 3; b.write(2, 2, 0) }, 3},
	"expired":           {nil, func(b *memoryBroker) { b.start = b.end; b.write(5, 2, 0) }, 5},
	"a lost log start":  {func(b *memoryBroker) { b.start = 4 }, func(b *memoryBroker) { b.start = 0 }, wholeLog},
	"created again":     {nil, createAgain, wholeLog},
	"that without ids":  {func(b *memoryBroker) { b.uuid = 0 }, createAgain, wholeLog},
	"that if compacted": {compacted, func(b *memoryBroker) { createAgain(b); b.epoch++ }, wholeLog},
	"cleaned":           {compacted, func(b *memoryBroker) { b.write(6, 3, 0); b.clean(5); b.epoch++ }, 5},
	"cleaned at the marks": {compacted, func(b *memoryBroker) {
		half := len(b.log) / 2
		b.write(5, 2, 0)
		b.log = slices.Delete(b.log, half, 2*half)
		b.epoch++
	}, 5},
	"written anew and cleaned": {compacted, func(b *memoryBroker) { b.epoch++; rewriteAndClean(b) }, 30},
	"that in the same epoch":   {compacted, rewriteAndClean, 30},
	"compacted for a while":    {nil, func(b *memoryBroker) { b.log = slices.Delete(b.log, 20, 21) }, wholeLog},
	"no longer compacted":      {func(b *memoryBroker) { compacted(b); b.clean(9) }, func(b *memoryBroker) { b.policy = "delete" }, wholeLog},
	"a new transaction":        {nil, func(b *memoryBroker) { b.write(1, 9, transactionalFlag) }, 2},
	"an old transaction":       {createAgain, func(*memoryBroker) {}, 1},
	"an expired transaction":   {createAgain, func(b *memoryBroker) { b.start = 2 }, 1},
	"an open transaction":      {createAgain, func(b *memoryBroker) { b.open = []broker.Producer{{ID: 9}} }, 1},
	"old damage":               {func(b *memoryBroker) { b.log[20][99]++ }, func(*memoryBroker) {}, 2},
	"new damage":               {nil, func(b *memoryBroker) { b.write(1, 2, 0); b.log[len(b.log)-1][99]++ }, 2},
}

func TestTakeoverReadsOnlyWhatIsNewAndFindsTheSame(t *testing.T) {
	for name, c := range changes {
		t.Run(name, func(t *testing.T) {
			for _, batches := range []int{60, 600} {
				b := filled(t, batches)
				if c.before != nil {
					c.before(b)
				}
				p := b.prescan()
				sent := b.producers()[2].LastSequence
				c.between(b)

				got := b.inspect(p)
				if b.served > c.most {
					t.Errorf("%d of %d batches were read, want at most %d", b.served, batches, c.most)
				}
				b.compare(inFlight(got, sent), inFlight(b.inspect(NewPrescan(b)), sent))
			}
		})
	}
}

// inFlight drops the batches that the busy producer will not repeat, because it has sent five later ones. After a truncation only
// a whole reading has them.
func inFlight(c *Content, sent int32) *Content {
	for n := range c.Senders {
		c.Senders[n] = slices.DeleteFunc(c.Senders[n], func(b fsm.AdoptedBatch) bool { return b.Producer == 2 && b.LastSequence() <= sent-2*maxInFlight })
	}
	return c
}

// compare requires the result of a whole reading. Only the hash may begin at records that are gone, and count them.
func (b *memoryBroker) compare(got, want *Content) {
	b.t.Helper()
	if strings.Contains(got.Problem, "offset gap") != (got.Cause == CauseGap) {
		b.t.Errorf("%q has the cause %d", got.Problem, got.Cause)
	}
	if b.policy == "delete" && got.Problem == "" {
		b.checkHashes(got)
	}
	if b.start > 0 || b.policy == "compact" {
		for _, c := range []*Content{got, want} {
			c.Partitions[0].Hash, c.Partitions[0].HashPoints = 0, nil
			c.Bytes, c.Batches, c.Fillers = 0, 0, 0
		}
		want.LastProducer = max(want.LastProducer, got.LastProducer)
	}
	got.Rate = want.Rate // it describes only what was read
	if !reflect.DeepEqual(got, want) {
		b.t.Errorf("a continued scan finds\n%+v\nand a whole one\n%+v", got, want)
	}
}

// checkHashes follows the log from its first hash point through all others, as a copy and the scrub do.
func (b *memoryBroker) checkHashes(c *Content) {
	b.t.Helper()
	p := c.Partitions[0]
	at, left := partlog.Position{Offset: p.HashPoints[0].Offset, Hash: p.HashPoints[0].Hash}, p.HashPoints[1:]
	for _, batch := range b.log {
		if batch.BaseOffset() == at.Offset {
			at = at.Advance(partlog.Of(partlog.AsCommitted(1, p.End, batch)))
		}
		if len(left) > 0 && left[0].Offset == at.Offset && left[0].Hash == at.Hash {
			left = left[1:]
		}
	}
	if len(left) > 0 || at.Hash != p.Hash || p.HashPoints[0].Offset < p.Start {
		b.t.Errorf("the log does not have the hashes of %+v", p)
	}
}

func TestHashPointsExpireWithTheirRecords(t *testing.T) {
	b := filled(t, 200)
	p := b.prescan()
	b.start = 201

	got := b.inspect(p)
	b.checkHashes(got)
	if b.served != 1 || got.Batches != 99 {
		t.Errorf("%d batches were read, and %d are estimated", b.served, got.Batches)
	}
}

func TestInterruptedPrescanContinues(t *testing.T) {
	b := filled(t, 600)
	p := NewPrescan(b)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	b.serving = func() {
		if b.served == 450 {
			cancel()
		}
	}
	if _, err := New(1, nil, b).Continuing(p).Inspect(ctx, "t"); err == nil {
		t.Fatal("it was not interrupted")
	}

	p.Begin(t.Context(), []ForeignTopic{{Name: "t", Partitions: []ForeignPartition{{End: b.end}}}})
	got := b.inspect(p)
	if progress := p.Progress(); progress.Read != b.size()/4 || progress.Expected != progress.Read {
		t.Errorf("%+v, of %d bytes", progress, b.size())
	}
	if marks := len(p.topics["t"].Logs[0].Marks); marks > 16 {
		t.Errorf("%d marks", marks)
	}
	b.compare(got, b.inspect(NewPrescan(b)))
}

func TestTimeLeft(t *testing.T) {
	for p, want := range map[Progress]time.Duration{{1, 4, time.Second}: 3 * time.Second, {0, 4, time.Second}: 0, {5, 0, time.Second}: 0} {
		if got := p.Left(); got != want {
			t.Errorf("%+v: %v, want %v", p, got, want)
		}
	}
}

func TestRetentionOvertakesAScan(t *testing.T) {
	b := filled(t, 60)
	b.serving = func() {
		if b.served == 10 {
			b.start = 80
		}
	}
	if got := b.inspect(NewPrescan(b)); got.Partitions[0].Start != 80 || got.Problem != "" {
		t.Errorf("%+v", got)
	}
}

// The id would be in the way only after the next write, when clients wait.
func TestPrescanAvoidsTheTopicIDOfAnEarlierCluster(t *testing.T) {
	b := &memoryBroker{t: t, policy: "delete"}
	b.write(20, partlog.ProducerID(1), 0)
	p := b.prescan()
	b.write(1, 2, 0)
	if got := b.inspect(p); got.IDTaken || b.served != 2 {
		t.Errorf("%d batches were read: %+v", b.served, got)
	}
}

func TestDamagedPrescanIsRefused(t *testing.T) {
	encoded, err := filled(t, 10).prescan().Encode()
	if err != nil {
		t.Fatal(err)
	}
	for n := range encoded {
		if NewPrescan(nil).Decode(encoded[:n]) == nil {
			t.Errorf("%d of %d bytes are taken", n, len(encoded))
		}
	}
	for _, text := range []string{`{"version":2,"topics":{}}`, `{"version":1}`, `{"version":1,"topics":{"t":null}}`,
		`{"version":1,"topics":{"t":{"id":1,"logs":{"0":{}}}}}`, `{"version":1,"topics":{"t":{"id":1,"logs":{}},"u":{"id":1,"logs":{}}}}`} {
		if NewPrescan(nil).decodeJSON([]byte(text)) == nil {
			t.Errorf("%s is taken", text)
		}
	}
}

func FuzzPrescan(f *testing.F) {
	b := filled(f, 10)
	seed, err := json.Marshal(storedPrescan{prescanVersion, b.prescan().topics})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(seed)

	f.Fuzz(func(t *testing.T, text []byte) {
		p := NewPrescan(b)
		if p.decodeJSON(text) != nil {
			return
		}
		b.t = t
		p.Begin(t.Context(), []ForeignTopic{{Name: "t", Partitions: []ForeignPartition{{End: b.end}}}})
		if got := b.inspect(p); got.Problem != "" || got.Partitions[0].Last.End() != b.end {
			t.Errorf("%+v", got)
		}
	})
}
