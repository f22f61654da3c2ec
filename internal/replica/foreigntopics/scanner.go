// Package foreigntopics reads foreign topics: topics on the local broker that are not in the cluster's catalog, for example
// because they existed before Lockstep was installed.
//
// It lists their names and offsets, checks whether one collides with a new topic, and scans their content so that the cluster can
// adopt them as replicated topics. A foreign topic may be the only copy of its records, so this package changes nothing on the
// broker, unless it is told to abort open transactions.
package foreigntopics

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
)

// Broker is the part of the local broker's API that a scan uses. Any goroutine may call its methods.
type Broker interface {
	Listed
	LogReader
	OwnTopicConfig(ctx context.Context, name string) (map[string]string, error)
	TopicConfig(ctx context.Context, name string) (map[string]string, error)
	TopicOffsets(ctx context.Context, topic string, partitions int32) ([]broker.GroupOffset, error)
	GroupConfigs(ctx context.Context) (map[string]map[string]string, error)
	ValidateTopic(ctx context.Context, name string, partitions int32, config map[string]string) error
	Producers(ctx context.Context, topic string, partitions int32) ([]broker.Producer, error)
	OpenProducers(ctx context.Context, topic string, partitions int32) ([]broker.Producer, error)
	CoordinatedTransactions(ctx context.Context, topic string) ([]broker.Coordinated, error)
	AbortOpen(ctx context.Context, topic string, partitions int32) error
}

// Owner knows which topics on the broker are Lockstep's (topics.Keeper). Any goroutine may call
// its methods.
type Owner interface {
	// IsBound reports whether the broker's topic belongs, or belonged, to the catalog.
	IsBound(info broker.TopicInfo) bool
	// HadTopic reports whether a topic of the catalog has or had that name.
	HadTopic(name string) bool
}

// Scanner reads the foreign topics of the local broker. Any goroutine may call its methods.
type Scanner struct {
	self  int32
	owner Owner
	b     Broker

	prescan   *Prescan
	restored  RestoredLogs // see ScanRestored
	ofRestore bool         // restored applies

	finalOffsets atomic.Pointer[map[string][]broker.GroupOffset] // by topic; see CoordinatorReader.AbortAndReadOffsets
	finalConfigs atomic.Pointer[map[string]map[string]string]    // by group; likewise
}

// New returns the scanner of a node's broker.
func New(self int32, owner Owner, b Broker) *Scanner {
	return &Scanner{self: self, owner: owner, b: b, prescan: NewPrescan(nil)}
}

// Continuing returns a scanner whose scans continue those in p, if they use its topic ids.
func (s *Scanner) Continuing(p *Prescan) *Scanner {
	return &Scanner{self: s.self, owner: s.owner, b: s.b, prescan: p}
}

// ForeignTopic is a topic on a broker that is not Lockstep's.
type ForeignTopic struct {
	Name       string             `json:"name"`
	CopyID     string             `json:"uuid"` // see CopyID
	Partitions []ForeignPartition `json:"partitions"`
	// Deleted says that the broker has no topic ids, and that Lockstep deleted a topic of that name.
	// This may be the same one, from a backup.
	Deleted bool `json:"deleted,omitempty"`
	// Restoring says that the node is restoring the topic from a backup. Only the name is set then.
	Restoring bool `json:"restoring,omitempty"`
	// Unfinished says that a restore created the topic, and the node has lost track of that restore. All fields are set then,
	// also Restoring, which keeps the topic from being adopted.
	Unfinished bool `json:"unfinished,omitempty"`
}

// ForeignPartition is the log start and log end of a ForeignTopic's partition.
type ForeignPartition struct {
	Start int64 `json:"start"`
	End   int64 `json:"end"`
}

// Empty reports whether the topic never had a record.
func (t *ForeignTopic) Empty() bool {
	return !slices.ContainsFunc(t.Partitions, func(p ForeignPartition) bool { return p.End > 0 })
}

// Foreign lists the broker's topics that do not belong to the catalog, sorted by name, without Kafka's internal ones.
func (s *Scanner) Foreign(ctx context.Context) ([]ForeignTopic, error) {
	all, err := listTopics(ctx, s.b, s.self, s.owner.IsBound)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, s.leftOver)
	for i := range all {
		all[i].Deleted = NamesNode(all[i].CopyID) && s.owner.HadTopic(all[i].Name)
	}
	return all, s.noteUnfinished(ctx, all)
}

// leftOver reports whether this node may have created the topic and crashed before storing its id.
func (s *Scanner) leftOver(t ForeignTopic) bool { return t.Empty() && s.owner.HadTopic(t.Name) }

// Former reports whether an earlier Lockstep cluster wrote the last batch of a foreign topic.
func (s *Scanner) Former(ctx context.Context, t *ForeignTopic) (bool, error) {
	for n, p := range t.Partitions {
		if p.End == p.Start {
			continue
		}
		last, err := broker.LastBatchIfAny(ctx, s.b, t.Name, int32(n), p.End)
		if err != nil {
			return false, err
		}
		if last != nil {
			_, ours := partlog.TopicOf(last)
			return ours || partlog.Of(last).Writer().Valid(), nil
		}
	}
	return false, nil
}

// Listed is a broker whose topics can be listed.
type Listed interface {
	Topics(ctx context.Context) ([]broker.TopicInfo, error)
	LogEnds(ctx context.Context, topic string, partitions int32) (starts, ends map[int32]int64, err error)
}

// AllTopics lists every topic of a broker that has no node yet.
func AllTopics(ctx context.Context, b Listed) ([]ForeignTopic, error) {
	return listTopics(ctx, b, 0, func(broker.TopicInfo) bool { return false })
}

// topicsAtOnce is how many topics a listing reads in parallel. They share their requests to the broker.
const topicsAtOnce = 256

func listTopics(ctx context.Context, b Listed, node int32, ours func(broker.TopicInfo) bool) ([]ForeignTopic, error) {
	infos, err := b.Topics(ctx)
	if err != nil {
		return nil, err
	}
	infos = slices.DeleteFunc(slices.Clone(infos), func(info broker.TopicInfo) bool { return info.Internal || ours(info) })

	out := make([]ForeignTopic, len(infos))
	var reads errgroup.Group
	reads.SetLimit(topicsAtOnce)
	for i, info := range infos {
		reads.Go(func() error {
			t, err := bounds(ctx, b, node, info)
			if err == nil {
				out[i] = *t
			}
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	slices.SortFunc(out, func(a, b ForeignTopic) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}

// Named returns the foreign topic of that name, nil if it is Lockstep's or internal. If the
// broker has no topic of that name, it fails with broker.ErrNoTopic.
func (s *Scanner) Named(ctx context.Context, name string) (*ForeignTopic, error) {
	t, err := s.Unbound(ctx, name)
	if t == nil || s.leftOver(*t) {
		return nil, err
	}
	one := []ForeignTopic{*t}
	return &one[0], s.noteUnfinished(ctx, one)
}

// Unbound is like Named, but also returns an empty topic that this node may have created itself.
func (s *Scanner) Unbound(ctx context.Context, name string) (*ForeignTopic, error) {
	info, err := s.b.Topic(ctx, name)
	if err != nil || info.Internal || s.owner.IsBound(info) {
		return nil, err
	}
	return bounds(ctx, s.b, s.self, info)
}

func bounds(ctx context.Context, b Listed, node int32, info broker.TopicInfo) (*ForeignTopic, error) {
	starts, ends, err := b.LogEnds(ctx, info.Name, info.Partitions)
	if err != nil {
		return nil, err
	}
	t := &ForeignTopic{Name: info.Name}
	inOrder := make([]int64, info.Partitions)
	for n := range info.Partitions {
		t.Partitions = append(t.Partitions, ForeignPartition{Start: starts[n], End: ends[n]})
		inOrder[n] = ends[n]
	}
	t.CopyID = CopyID(node, info.UUID, inOrder)
	return t, nil
}
