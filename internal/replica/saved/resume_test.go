package saved

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/repair"
)

func TestSearchContinuesAfterAnError(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(*scene)
		records   int64
		again     bool
	}{
		"nothing has changed":          {func(*scene) {}, 2, false},
		"the broker has other records": {func(s *scene) { s.local = logOf(t, "a !x b !z !y c d") }, 3, true},
		"a loss was accepted": {func(s *scene) {
			s.peer, s.committed.Lost = logOf(t, "_ b c d e f g"), fsm.LostRanges{{From: 0, To: 1}}
		}, 3, true},
	} {
		s := newScene(t, "a !x b cd !y e f", "a b c d e f g")

		var asked []int64
		down, topic := true, s.topic()
		read := topic.ReadPeer
		topic.ReadPeer = func(ctx context.Context, tp fsm.TP, from int64) (repair.Stretch, error) {
			if down && from >= 4 {
				return repair.Stretch{}, errDown
			}
			asked = append(asked, from)
			return read(ctx, tp, from)
		}

		var kept Unfinished
		search := s.store.Search(topic, SaveFew)
		if err := search.Read(t.Context()); !errors.Is(err, errDown) {
			t.Fatalf("%s: %v", name, err)
		}
		kept.Keep(search)

		c.meanwhile(s)
		down, asked = false, nil
		var share float64
		search = kept.Take()
		search.Progress = func(now float64, _ time.Duration) { share = now }

		err := search.Read(t.Context())
		if err != nil || search.Records() != c.records || slices.Contains(asked, 0) != c.again || share != 1 {
			t.Errorf("%s: %d records, share %v, the peer was asked for %v: %v", name, search.Records(), share, asked, err)
		}
		search.Close()
	}
}

func TestSearchesShareTheLimit(t *testing.T) {
	s := newScene(t, "a !x", "a")
	s.cfg.Limit = entryOverhead * 3 / 2
	s.restart()

	first := s.store.Search(s.topic(), SaveFew)
	if err := first.Read(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := s.save(SaveFew); !errors.Is(err, ErrNeedsOperator) {
		t.Errorf("beside another search: %v", err)
	}

	first.Close()
	if err := s.save(SaveFew); err != nil {
		t.Errorf("alone: %v", err)
	}
}
