package statesize

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/lifecycle"
)

type catalog struct {
	mu    sync.Mutex
	state *fsm.Group
}

func (c *catalog) Read(f func(*fsm.Group)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f(c.state)
}

// hold gives the catalog so many consumer groups, each with the longest metadata, and lets the meter see that.
func (c *catalog) hold(groups int) {
	c.Read(func(s *fsm.Group) {
		clear(s.Catalog.Consumers.Groups)
		for i := range groups {
			s.Catalog.Consumers.Groups[fmt.Sprint("g", i)] = &consumers.Group{
				Offsets: map[fsm.TP]consumers.CommittedOffset{{Topic: 1}: {Offset: 1 << 40, Metadata: strings.Repeat("m", consumers.MaxOffsetMetadata)}}}
		}
	})
	<-time.After(2 * time.Second)
}

func TestWarnsAtHalfAndFillsAtTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &catalog{state: fsm.NewGroup(fsm.CatalogGroup)}
		m := New(Limits{State: 4 << 20, ConsumerGroups: 3 << 20}, func() []*catalog { return []*catalog{c} })
		defer lifecycle.Start(m.Run).Stop()
		for _, want := range []struct {
			groups, problems, warnings int
			full                       bool
		}{{300, 0, 0, false}, {400, 0, 1, false}, {600, 0, 2, false}, {800, 1, 1, true}, {1100, 2, 0, true}, {1, 0, 0, false}} {
			c.hold(want.groups)
			problems, warnings := finding.Messages(m.Findings())
			if len(problems) != want.problems || len(warnings) != want.warnings || m.ConsumerGroupsFull() != want.full || m.CatalogFull() != (want.problems == 2) {
				t.Errorf("want %+v: problems %q, warnings %q, full %t", want, problems, warnings, m.ConsumerGroupsFull())
			}
			c.Read(func(s *fsm.Group) {
				if estimate, _ := s.Size(); estimate < len(s.Encode()) {
					t.Errorf("%d consumer groups: the estimate is %d bytes, the state has %d", want.groups, estimate, len(s.Encode()))
				}
			})
		}
	})
}
