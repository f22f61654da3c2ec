package server

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/groups/offsetslog"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// fakeSession delivers the last two of three records from partition 0, and waits at the others. The real one is
// tested in internal/groups/sharepartition.
type fakeSession struct{ c *fakeCatalog }

func (c *fakeCluster) OpenShareSession(group, _ string) proxy.ShareSession {
	if group == "one too many" {
		return nil
	}
	return fakeSession{c.coordinated()}
}

func (s fakeSession) note(what ...any) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.c.shared.Set(append(s.c.shared.Get(), fmt.Sprint(what...)))
}

func (s fakeSession) Acknowledge(_ proxy.TopicPartition, acks []proxy.Acknowledgement) <-chan int16 {
	s.note(acks)
	answer := make(chan int16, 1)
	answer <- 0
	return answer
}

func (s fakeSession) Fetch(ctx context.Context, f proxy.ShareFetch) []proxy.Delivery {
	if i := slices.IndexFunc(f.Partitions, func(tp proxy.TopicPartition) bool { return tp.Partition == 0 }); i >= 0 && f.MaxRecords > 0 {
		o := kafkawire.Offsets{First: 1, End: 3}
		return []proxy.Delivery{{Partition: f.Partitions[i], Acquired: []proxy.Acquired{{Offsets: o, Count: 1}}, Bytes: 100,
			Batches: []proxy.Selection{{Batch: threeRecords, Wanted: []kafkawire.Offsets{o}}}}}
	}
	if f.MaxWait >= time.Minute {
		s.note("waits")
		select {
		case <-f.Hurry:
		case <-ctx.Done():
		}
	}
	return nil
}

var threeRecords = batchOf("a", "b", "c")

func (fakeSession) Forget(proxy.TopicPartition) {}
func (fakeSession) LockDuration() time.Duration { return time.Second }
func (s fakeSession) Close()                    { s.note("closed") }

func (c *fakeCluster) SharePositions(context.Context, string) ([]proxy.SharePosition, error) {
	return []proxy.SharePosition{{Topic: secretTopic, Start: 4, Lag: 2}}, nil
}

// Read implements coordinator.Log.
func (c *fakeCatalog) Read(f func(*fsm.Group)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f(c.state)
}

func (c *fakeCatalog) ChangedAt() time.Time             { return time.UnixMilli(1000) }
func (c *fakeCatalog) Leads(context.Context, bool) bool { return true }
func (c *fakeCluster) OffsetsLog() proxy.OffsetsLog     { return offsetslog.New(1, c.coordinated()) }

func (c *fakeCluster) HasGroup(name string) (has bool) {
	if catalog := c.coordinated(); catalog != nil {
		catalog.Read(func(s *fsm.Group) { has = s.Catalog.Consumers.Groups[name] != nil })
	}
	return has
}

func (c *fakeCluster) HasGroups() (some bool) {
	if catalog := c.coordinated(); catalog != nil {
		catalog.Read(func(s *fsm.Group) { some = len(s.Catalog.Consumers.Groups) > 0 })
	}
	return some
}

func (c *fakeCluster) GroupConfigs(context.Context) (all map[string]map[string]string, err error) {
	c.coordinated().Read(func(s *fsm.Group) { all = maps.Clone(s.Catalog.Consumers.Configs) })
	return all, nil
}

func (c *fakeCluster) AlterGroupConfig(_ context.Context, group string, set map[string]string, deleted []string) error {
	a := consumers.AlterConfig{Group: []byte(group), Set: set, Deleted: deleted}
	c.coordinated().Propose(fsm.Control(fsm.KindAlterGroupConfig, a), func(fsm.Result, error) {})
	return nil
}
