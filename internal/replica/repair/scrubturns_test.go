package repair

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
)

const shelfBatch = 256 << 10

// shelf is a node and its broker, with several partitions of one topic.
type shelf struct {
	ScrubBroker
	logs []*shelved
}

type shelved struct {
	*memPartition
	number int32
	since  time.Time
	busy   bool // producers write more than each read returns
	bytes  int  // read
}

func (p *shelved) TP() fsm.TP { return fsm.TP{Topic: copyTP.Topic, Partition: p.number} }

func (p *shelved) Committed() *fsm.Partition { return new(*p.w.want()) }

func (p *shelved) View() (View, int64, bool) {
	return View{Since: p.since}, p.w.local.end, len(p.findings) == 0
}

func (p *shelved) WhyNotServing() string {
	if len(p.findings) > 0 {
		return p.findings[0]
	}
	return ""
}

func (p *shelved) write(batches int) {
	for range batches {
		p.w.commit(1, shelfBatch-1024)
	}
}

// newShelf has a partition for each number of batches. Four batches are one read.
func newShelf(t *testing.T, batches ...int) *shelf {
	s := new(shelf)
	for i, n := range batches {
		w := newCopyWorld(t, false)
		w.local = w.full
		p := &shelved{memPartition: w.p, number: int32(i), since: time.Now()}
		p.write(n)
		s.logs = append(s.logs, p)
	}
	return s
}

func (s *shelf) CheckTopic(context.Context, fsm.TP) {}
func (s *shelf) ForgetDeletedTopics()               {}
func (s *shelf) find(tp fsm.TP) ScrubTarget         { return s.logs[tp.Partition] }

func (s *shelf) Partitions() (all []ScrubTarget) {
	for _, p := range s.logs {
		all = append(all, p)
	}
	return all
}

func (s *shelf) LogEnd(ctx context.Context, _ string, n int32) (start, end int64, err error) {
	return s.logs[n].w.local.LogEnd(ctx, "", n)
}

func (s *shelf) Range(ctx context.Context, _ string, n int32, from, to int64, maxBytes int32) ([]byte, int64, error) {
	p := s.logs[n]
	if p.busy && p.w.local.end < 200 {
		p.write(5)
	}

	raw, start, err := p.w.local.Range(ctx, "", n, from, to, maxBytes)
	p.bytes += len(raw)
	return raw, start, err
}

// scrubber makes one read in four seconds.
func (s *shelf) scrubber(interval time.Duration, dir string) *Scrubber {
	return NewScrubber(s, ScrubConfig{Broker: s, Interval: interval, BytesPerSecond: shelfBatch, DataDir: dir}, hclog.NewNullLogger())
}

func scrubFor(t *testing.T, s *Scrubber, d time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	s.Run(ctx)
}

func TestScrubTakesTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newShelf(t, 60, 3)
		forge(node.logs[1].w.local, 1)

		scrubFor(t, node.scrubber(time.Hour, ""), 30*time.Second)
		if len(node.logs[1].findings) != 1 {
			t.Errorf("the small log waited for the large one: findings %q", node.logs[1].findings)
		}
	})
}

func TestPassEndsWhereTheLogEndedAtItsBeginning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newShelf(t, 13)
		node.logs[0].busy = true
		s := node.scrubber(time.Hour, "")

		scrubFor(t, s, 20*time.Second)
		if to, _ := s.Proved(node.logs[0]); to != 13 {
			t.Errorf("verified up to offset %d, want 13", to)
		}
	})
}

func TestSmallLogsDoNotStarveALargeOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newShelf(t, 40, 4, 4, 4, 4, 4, 4)
		s := node.scrubber(time.Second, "")

		scrubFor(t, s, 90*time.Second)
		if to, _ := s.Proved(node.logs[0]); to != 40 {
			t.Errorf("verified up to offset %d of 40", to)
		}
	})
}

func TestScrubContinuesAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, dir := newShelf(t, 60), t.TempDir()
		forge(node.logs[0].w.local, 57)

		for range 4 { // none is long enough for a pass
			scrubFor(t, node.scrubber(time.Hour, dir), 30*time.Second)
		}
		if len(node.logs[0].findings) != 1 {
			t.Errorf("findings %q", node.logs[0].findings)
		}
	})
}

func TestAgeOfTheOldestPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const away = 8 * 24 * time.Hour
		node, dir := newShelf(t, 1, 20), t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, bookmarksFile), []byte("[{damaged"), 0o600); err != nil {
			t.Fatal(err)
		}
		scrubFor(t, node.scrubber(time.Hour, dir), time.Minute)
		<-time.After(away)

		s := node.scrubber(time.Hour, dir)
		scrubFor(t, s, 15*time.Second)
		if got := s.Status(); !got.Overdue || got.OldestPassSeconds < int64(away.Seconds()) {
			t.Errorf("before the large log is read: %+v", got)
		}

		scrubFor(t, s, time.Minute)
		if got := s.Status(); got.Overdue || got.OldestPassSeconds > 75 {
			t.Errorf("afterwards: %+v", got)
		}

		<-time.After(away)
		if got := s.Status(); !got.Overdue {
			t.Errorf("while the scrub stands still: %+v", got)
		}
	})
}
