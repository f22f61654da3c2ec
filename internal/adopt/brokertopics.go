package adopt

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/adopt/decisions"
	"lockstep/internal/broker"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// ForeignTopics reads the local broker's topics that are not the cluster's (foreigntopics.Scanner). Any goroutine.
type ForeignTopics interface {
	Foreign(ctx context.Context) ([]foreigntopics.ForeignTopic, error)
	// Former says whether an earlier cluster was the last to write to the topic.
	Former(ctx context.Context, t *foreigntopics.ForeignTopic) (bool, error)
	Named(ctx context.Context, name string) (*foreigntopics.ForeignTopic, error)
	Unbound(ctx context.Context, name string) (*foreigntopics.ForeignTopic, error)
	Scan(ctx context.Context, name string, topic uint64) (*foreigntopics.Content, error)
	ScanRestored(ctx context.Context, name string, topic uint64, logs foreigntopics.RestoredLogs) (*foreigntopics.Content, error)
	AbortOpen(ctx context.Context, name string) error
	Judge(ctx context.Context, name string, partitions int32, config map[string]string) (*foreigntopics.Obstacle, error)
}

// BrokerTopics asks all nodes about the topics on their brokers.
type BrokerTopics struct {
	self    int32
	foreign ForeignTopics
	node    *raftnode.Node
	view    View

	awaitAll bool // wait for all founding nodes' brokers; see unlisted
	tookOver bool // a founder that has its broker's clients

	ignored func(context.Context, string) []string // Config.Ignored

	restoring watch.Value[[]string] // sorted; see restore.go
	earlier   earlierState
	finisher  EarlierBroker // Config.Tables
}

// NewBrokerTopics returns BrokerTopics, and registers the peer calls by which other nodes ask this
// one. So the node must not be open yet.
func NewBrokerTopics(self int32, foreign ForeignTopics, n *raftnode.Node, v View) *BrokerTopics {
	c := &BrokerTopics{self: self, foreign: foreign, node: n, view: v}
	foreignTopicsCall.Handle(n, c.localForeignTopics)
	checkTopicCall.Handle(n, c.localObstacle)
	scanTopicCall.Handle(n, c.respondToScan)
	earlierDecisionsCall.Handle(n, c.localExcerpt)
	return c
}

type scanQuery struct {
	Name  string `json:"name,omitempty"`
	Topic uint64 `json:"topic,omitempty"`

	AbortOpen bool `json:"abort_open,omitempty"` // before the topic is read
	// Senders: include the producer state, because clients are accepted and may retry as soon as the partitions open.
	Senders bool `json:"senders,omitempty"`
	// NoOffsets: the requester takes the committed offsets from another broker.
	NoOffsets bool `json:"no_offsets,omitempty"`
	// Ignored asks for Content.Ignored.
	Ignored bool `json:"ignored,omitempty"`
	// Decided is what all brokers have stored of an earlier cluster's transactions.
	Decided decisions.Merged `json:"decided,omitzero"`
}

// handleScan reads a topic on the local broker.
func (b *BrokerTopics) handleScan(ctx context.Context, q scanQuery) (*foreigntopics.Content, error) {
	if q.AbortOpen {
		if err := b.endOpen(ctx, q.Name, q.Decided); err != nil {
			return nil, err
		}
	}
	content, err := b.foreign.Scan(ctx, q.Name, q.Topic)
	if err == nil && broker.HasPermissive(content.Config) { // a node has had the topic, and has not handed it back
		if err = b.applyDecisions(ctx, q.Name, q.Decided, content); err == nil {
			err = b.earlier.applyTo(ctx, q.Name, content)
		}
	}
	if err == nil && q.Senders && b.tookOver { // producer ids of different brokers collide, so only the founder's are kept
		content.KeepSenders()
	}

	if err == nil && q.Ignored && b.ignored != nil {
		content.Ignored = b.ignored(ctx, q.Name)
	}
	return content, err
}

var foreignTopicsCall = peercall.NewMethod[scanQuery, []foreigntopics.ForeignTopic](transport.MethodForeignTopics, "a request about the broker's topics")

// localForeignTopics lists the foreign topics of the local broker, or the one with the given name.
func (b *BrokerTopics) localForeignTopics(ctx context.Context, q scanQuery) ([]foreigntopics.ForeignTopic, error) {
	if q.Name == "" {
		all, err := b.foreign.Foreign(ctx)
		return b.withRestoring(all), err
	}
	if b.restores(q.Name) {
		return []foreigntopics.ForeignTopic{{Name: q.Name, Restoring: true}}, nil
	}
	t, err := b.foreign.Named(ctx, q.Name)
	switch {
	case errors.Is(err, broker.ErrNoTopic), err == nil && t == nil:
		return []foreigntopics.ForeignTopic{}, nil
	case err != nil:
		return nil, err
	}
	return []foreigntopics.ForeignTopic{*t}, nil
}

// byNode asks all nodes which foreign topics their brokers hold; with a name, only for that one. It
// does not wait for nodes that are down.
func (b *BrokerTopics) byNode(ctx context.Context, name string) (topics map[int32][]foreigntopics.ForeignTopic, silent map[int32]string) {
	return askBrokers(ctx, b, foreignTopicsCall, scanQuery{Name: name}, b.localForeignTopics)
}

// askBrokers asks every node whose broker is up; for this node it calls here.
func askBrokers[Q, A any](ctx context.Context, c *BrokerTopics, method peercall.Method[Q, A], q Q, here func(context.Context, Q) (A, error)) (responses map[int32]A, silent map[int32]string) {
	announced := c.view.Announcements()
	responses, errs := peercall.AskAll(c.node.WithBroker(c.node.Peers()), func(id int32) (none A, err error) {
		switch a := announced[id]; {
		case a == nil:
			return none, errors.New("the node is unreachable")
		case !a.Broker.Up:
			return none, errors.New("its broker is unreachable")
		case id == c.self:
			return here(ctx, q)
		}
		return method.Ask(ctx, c.node, id, q)
	})
	silent = make(map[int32]string)
	for id, err := range errs {
		silent[id] = err.Error()
	}
	return responses, silent
}

// scan reads a topic completely on a node's broker.
func (b *BrokerTopics) scan(ctx context.Context, id int32, q scanQuery) (*foreigntopics.Content, error) {
	if id == b.self {
		return b.handleScan(ctx, q)
	}
	response, err := scanTopicCall.Ask(ctx, b.node, id, q)
	return response.content(), err
}

// newTopic is the request of transport.MethodCheckTopic.
type newTopic struct {
	Name       string            `json:"name"`
	Partitions int32             `json:"partitions"`
	Config     map[string]string `json:"config,omitempty"`
}

var checkTopicCall = peercall.NewMethod[newTopic, *foreigntopics.Obstacle](transport.MethodCheckTopic, "a request about the broker's topics")

func (b *BrokerTopics) localObstacle(ctx context.Context, t newTopic) (*foreigntopics.Obstacle, error) {
	return b.foreign.Judge(ctx, t.Name, t.Partitions, t.Config)
}

// CheckName refuses a name under which a broker holds a topic, or may hold one.
func (b *BrokerTopics) CheckName(ctx context.Context, name string) *proxy.KafkaError {
	byNode, silent := b.byNode(ctx, name)
	if why := restoreOf(byNode); why != "" {
		return proxy.Errorf(kerr.TopicAlreadyExists, "%s", why)
	}
	var nodes []string
	for _, id := range slices.Sorted(maps.Keys(byNode)) {
		if len(byNode[id]) > 0 && b.blocksCreation(&byNode[id][0]) {
			nodes = append(nodes, fmt.Sprint(id))
		}
	}
	if len(nodes) == 0 {
		return b.refuseUntilListed(ctx, name, silent)
	}
	if wasDeleted(b.node, name) {
		return proxy.Errorf(kerr.TopicAlreadyExists, "the broker of node %s still holds a topic %q, and one of that name was deleted: "+
			"delete it directly on that broker, or bring it back with `lockstep adopt %s`", strings.Join(nodes, ", "), name, name)
	}
	return &proxy.KafkaError{Code: kerr.TopicAlreadyExists.Code, Message: fmt.Sprintf(
		"the broker of node %s holds a topic %q from before lockstep: `lockstep adopt %s` adopts it", strings.Join(nodes, ", "), name, name)}
}

// Obstacle returns why a broker permanently refuses a topic, nil if none does.
func (b *BrokerTopics) Obstacle(ctx context.Context, spec proxy.TopicSpec) *proxy.KafkaError {
	found, _ := askBrokers(ctx, b, checkTopicCall, newTopic{spec.Name, spec.Partitions, spec.Config}, b.localObstacle)
	for _, id := range slices.Sorted(maps.Keys(found)) {
		o := found[id]
		if o == nil {
			continue
		}
		msg := fmt.Sprintf("the broker of node %d refuses the topic: %s", id, o.Message)
		if o.CollidesWith != "" {
			msg = fmt.Sprintf("the broker of node %d holds a topic %q from before lockstep, and Kafka treats the two names as colliding: choose another name, or delete %q on that broker", id, o.CollidesWith, o.CollidesWith)
		}
		return &proxy.KafkaError{Code: o.Code, Message: msg}
	}
	return nil
}
