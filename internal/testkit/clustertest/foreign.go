package clustertest

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/sys/watch"
)

// ForeignBroker has topics from before Lockstep.
type ForeignBroker struct {
	mu     sync.Mutex
	topics map[string]foreigntopics.ForeignTopic
	hash   map[string]uint64 // by topic
	Why    string            // why its topics cannot be adopted
	Asked  []uint64          // topic ids in calls of Survey

	Offsets []fsm.AdoptedOffset // of every topic, beside that of group g

	Transactions bool   // its topics have had some
	Open         string // the open one; AbortOpen ends it
	TakenID      uint64 // earlier clusters wrote them under all topic ids up to this one

	obstacles map[string]*foreigntopics.Obstacle // by name of the new topic
	later     map[string]*foreigntopics.Obstacle // from the second call on
	busyUntil time.Time                          // it validates no topic before then
}

// StayBusy delays the validations of new topics for that long.
func (b *ForeignBroker) StayBusy(d time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.busyUntil = time.Now().Add(d)
}

func (b *ForeignBroker) Judge(ctx context.Context, name string, _ int32, _ map[string]string) (*foreigntopics.Obstacle, error) {
	b.mu.Lock()
	busyFor := time.Until(b.busyUntil)
	b.mu.Unlock()
	if busyFor > 0 && !watch.Pause(ctx, busyFor) {
		return nil, ctx.Err()
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	o := b.obstacles[name]
	if b.later[name] != nil {
		b.obstacles, b.later = b.later, nil
	}
	return o, nil
}

// RefuseLater is Refuse once the broker has said that it would take the topic.
func (b *ForeignBroker) RefuseLater(name string, o *foreigntopics.Obstacle) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.later = map[string]*foreigntopics.Obstacle{name: o}
}

func (b *ForeignBroker) Refuse(name string, o *foreigntopics.Obstacle) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.obstacles = map[string]*foreigntopics.Obstacle{name: o}
}

func (b *ForeignBroker) Put(name string, end int64, hash uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.topics == nil {
		b.topics, b.hash = make(map[string]foreigntopics.ForeignTopic), make(map[string]uint64)
	}
	b.topics[name] = foreigntopics.ForeignTopic{Name: name, CopyID: name + "-" + fmt.Sprint(hash), Partitions: []foreigntopics.ForeignPartition{{End: end}}}
	b.hash[name] = hash
}

// Edit changes how a topic is listed.
func (b *ForeignBroker) Edit(name string, change func(*foreigntopics.ForeignTopic)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	t := b.topics[name]
	change(&t)
	b.topics[name] = t
}

func (b *ForeignBroker) Foreign(context.Context) ([]foreigntopics.ForeignTopic, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	out := []foreigntopics.ForeignTopic{}
	for _, t := range b.topics {
		out = append(out, t)
	}
	return out, nil
}

// Former treats topics with hash 99 as written by an earlier cluster.
func (b *ForeignBroker) Former(_ context.Context, t *foreigntopics.ForeignTopic) (bool, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.hash[t.Name] == 99, nil
}

func (b *ForeignBroker) Named(_ context.Context, name string) (*foreigntopics.ForeignTopic, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	t, ok := b.topics[name]
	if !ok {
		return nil, broker.ErrNoTopic
	}
	return &t, nil
}

func (b *ForeignBroker) Scan(_ context.Context, name string, topic uint64) (*foreigntopics.Content, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.Asked = append(b.Asked, topic)
	t := b.topics[name]
	return &foreigntopics.Content{CopyID: t.CopyID, Problem: b.Why, Config: map[string]string{"retention.ms": "9", "remote.storage.enable": "true"},
		Partitions:   append([]fsm.AdoptedPartition{{End: t.Partitions[0].End, Hash: b.hash[name]}}, make([]fsm.AdoptedPartition, len(t.Partitions)-1)...),
		Offsets:      append([]fsm.AdoptedOffset{{Group: []byte("g"), Offset: 2}}, b.Offsets...),
		Transactions: b.Transactions, Open: b.Open, IDTaken: topic <= b.TakenID}, nil
}

// AbortOpen appends a marker.
func (b *ForeignBroker) AbortOpen(_ context.Context, name string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	t := b.topics[name]
	t.Partitions = []foreigntopics.ForeignPartition{{End: t.Partitions[0].End + 1}}
	b.topics[name], b.Open = t, ""
	return nil
}

// ForeignRig returns a running rig whose brokers have foreign topics.
func ForeignRig(t *testing.T) (*Rig, map[int32]*ForeignBroker) {
	held := map[int32]*ForeignBroker{1: {}, 2: {}, 3: {}}
	return Running(t, func(c *Config) { c.Auto.Foreign = held[c.Self] }), held
}

func (b *ForeignBroker) Unbound(ctx context.Context, name string) (*foreigntopics.ForeignTopic, error) {
	return b.Named(ctx, name)
}

// ScanRestored is Scan: its logs have no batches to leave out.
func (b *ForeignBroker) ScanRestored(ctx context.Context, name string, topic uint64, _ foreigntopics.RestoredLogs) (*foreigntopics.Content, error) {
	return b.Scan(ctx, name, topic)
}
