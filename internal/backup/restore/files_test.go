package restore

import (
	"errors"
	"slices"
	"testing"
	"time"

	"lockstep/internal/backup/format"
	"lockstep/internal/segment/staging"
	"lockstep/internal/sys/watch"
)

const high = 1_000_000_000_000

var errCrash = errors.New("the node stops")

// withAborts returns a log with empty offsets at its start, in its middle and at its end.
func withAborts(start int64) backedUp {
	return backedUp{"delete", 2, start, start + 12, []int64{start + 1, start + 7}}
}

const withAbortsAbove = "[0+1] 1+2 [3+4] 7+2 [9+3]"

func (s *testNode) crashAtBatch(n int) {
	s.t.Helper()
	s.beforeBatch = func() error {
		if s.batches == n {
			return errCrash
		}
		return nil
	}

	if err := s.restore(); !errors.Is(err, errCrash) {
		s.t.Fatalf("the attempt ended with %v", err)
	}
}

func TestFilesHaveGapsOnlyIfCompacted(t *testing.T) {
	for want, log := range map[string]backedUp{
		"":              {"delete", 2, high, high, nil},
		withAbortsAbove: withAborts(high),
		"0+1 1+2":       {"delete", 2, high, high + 3, []int64{high - 1, high + 1}},
		"[8+1]":         {"compact", 1, high, high + 9, nil},
		"100000000000+2 200000000000+2 [299999999999+1]": {"compact", 2, 0, 3e11, []int64{1e11, 2e11}},
	} {
		t.Run(want, func(t *testing.T) { newTestNode(t, log).expect("loaded from 0: " + want) })
	}
}

func TestMorePartitionsThanOpenFiles(t *testing.T) {
	if testing.Short() {
		t.Skip("long: it syncs thousands of files")
	}
	newTestNode(t, backedUp{"delete", maxOpenLogs + 1, high, high + 2, []int64{high}}).expect("loaded from 0: 0+2")
}

func TestRestoreSwitchesFromFillersToFiles(t *testing.T) {
	s := newTestNode(t, withAborts(high))
	s.restart(false)
	s.crashAtBatch(40) // more than are in flight

	s.restart(true)
	for !s.cfg.Segments.Status().Examined {
		watch.Pause(t.Context(), time.Millisecond)
	}
	s.beforeBatch = func() error {
		if s.batches > 50 {
			return errors.New("it goes on with fillers")
		}
		return nil
	}
	s.expect("loaded from 0: " + withAbortsAbove)
}

func TestFilesAreContinued(t *testing.T) {
	s := newTestNode(t, withAborts(high))
	s.crashAtBatch(6)

	for _, request := range []string{"delete", "create"} {
		s.restart(true)
		s.broker.after = func(now string) error {
			if now == request {
				return errCrash
			}
			return nil
		}
		if err := s.restore(); !errors.Is(err, errCrash) {
			t.Fatalf("at %s: %v", request, err)
		}
	}

	s.restart(true)
	s.expect("loaded from 0: " + withAbortsAbove)
	if s.batches != 2*5+1 || !must(s.isLoaded(t.Context(), s.plan.Topics[0])) {
		t.Errorf("%d batches were written, or the load is forgotten", s.batches)
	}
}

func TestOnlyARestoresFilesAreDiscarded(t *testing.T) {
	for name, end := range map[string]func(*testNode){
		"a lost plan": func(s *testNode) {
			s.Open()
			s.Close()
		},
		"a cancel": func(s *testNode) {
			s.begin(s.plan)
			if err := s.Cancel(t.Context()); err != nil {
				t.Error(err)
			}
		},
	} {
		s, other := newTestNode(t, withAborts(high)), staging.Key{Name: "other", Owner: "topic-7"}
		s.crashAtBatch(6)
		must(s.cfg.Segments.Stage(t.Context(), other, must(s.broker.CreateTopic(t.Context(), other.Name, 1, nil)), nil))

		s.restart(true)
		end(s)
		if keys := s.cfg.Segments.Keys(); !slices.Equal(keys, []staging.Key{other}) {
			t.Errorf("after %s: %v", name, keys)
		}
	}
}

func TestFailedFilesLeadToProduce(t *testing.T) {
	for name, fail := range map[string]func(*testNode){
		"no longer allowed": func(s *testNode) {
			s.crashAtBatch(6)
			s.restart(false)
		},
		"while they are written": func(s *testNode) {
			s.beforeBatch = func() error {
				if s.batches == 6 {
					return staging.ErrUnusable
				}
				return nil
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTestNode(t, withAborts(50))
			fail(s)

			s.expect("produced: [-50+50] " + withAbortsAbove)
			if keys := s.cfg.Segments.Keys(); len(keys) > 0 || s.plan.Segments {
				t.Errorf("staged: %v; the plan: %+v", keys, s.plan.Cost)
			}
		})
	}
}

func TestPlanCountsTheWriteMethodOfEachNode(t *testing.T) {
	const minute, day = 60, 24 * 3600
	state := &format.State{Partitions: map[format.TP]format.Partition{{}: {Start: high}}}

	for _, here := range []Target{{}, {Segments: true}, {CopySegments: true}, {Segments: true, CopySegments: true}} {
		here.HasOtherBrokers, here.FreeSpace, here.Defaults = true, 2<<30, map[string]string{"cleanup.policy": "compact"}
		p := &Plan{Topics: []Topic{{Partitions: 1, Bytes: 1 << 30, Offsets: 1e11}}}
		p.pinCompaction(here)
		p.estimateCost(state, here)

		everywhere := here.Segments && here.CopySegments
		if (p.Seconds < minute) != here.Segments || (p.CopySeconds < day) != here.CopySegments || p.TooLarge == everywhere || (p.Warnings == nil) != everywhere {
			t.Errorf("%+v: %+v, %q", here, p.Cost, p.Warnings)
		}
	}
}

func TestPlanCountsSmallBatches(t *testing.T) {
	const batches = 20_000
	log := backedUp{policy: "delete", partitions: 1, end: 2 * batches}
	for i := range int64(batches) {
		log.batches = append(log.batches, 2*i)
	}

	s := newTestNode(t, log)
	if err := s.plan.measure(t.Context(), s.cfg.Archive, s.sources, Target{}); err != nil {
		t.Fatal(err)
	}
	if got := s.plan.Topics[0].Batches; got < batches-1 || got > batches {
		t.Errorf("%d batches, want %d", got, batches)
	}
}
