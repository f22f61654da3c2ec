package adopt

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/proxy"
)

// In a cluster that was upgraded from an older release, a broker's own empty topic does not block its name, because clients rely
// on that. Using the name adopts the topic, with its partitions and configs. Creating it replaces the topic, which the broker's
// node logs.

// emptyTimeout bounds the lookup of an empty topic, for which a client waits.
const emptyTimeout = 2 * time.Second

func upgraded(n *raftnode.Node) (is bool) {
	n.Catalog().Read(func(g *fsm.Group) { is = g.Catalog.Upgraded() })
	return is
}

// AdoptEmpty implements requests.TopicChecker. A topic that can never be adopted is left to be replaced.
func (b *BrokerTopics) AdoptEmpty(ctx context.Context, name string) (bool, error) {
	if !upgraded(b.node) || mayBeDeleted(b.node, name) || b.node.TopicNamed(name) != nil {
		return false, nil
	}
	ask, cancel := context.WithTimeout(ctx, emptyTimeout)
	byNode, _ := b.byNode(ask, name)
	cancel()
	copies := worthAdopting(byNode)
	// On a broker without topic ids, the lookup itself may have auto-created it.
	maps.DeleteFunc(copies, func(_ int32, t foreigntopics.ForeignTopic) bool { return !t.Empty() || t.CopyID == "" })
	if len(copies) == 0 {
		return false, nil
	}
	_, err := b.adopt(ctx, AdoptRequest{Topic: name, From: withMostPartitions(copies), automatic: true})
	switch {
	case err == nil:
		return true, nil
	case isPermanent(err) && !errors.Is(err, ErrConflict): // a conflict ends when enough brokers are up
		return false, nil
	}
	return false, proxy.Errorf(kerr.NotController, "a broker has an empty topic %q, which is not adopted yet: %v", name, err)
}
