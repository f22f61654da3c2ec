package node

import (
	"context"
	"time"

	"lockstep/internal/broker"
)

const (
	// listingTimeout bounds the node's own listing of topics, for which a client waits.
	listingTimeout = 2 * time.Second
	// listingPause is the least time between two of the node's listings, however many clients wait.
	listingPause = 200 * time.Millisecond
)

// topicList is the list of the broker's topics that the listings of all clients share.
type topicList struct {
	read func(context.Context) ([]broker.TopicInfo, error)

	turn         chan struct{} // one token; its holder owns the fields below
	names        map[string]bool
	asked, ended time.Time // of the last request
}

func newTopicList(read func(context.Context) ([]broker.TopicInfo, error)) *topicList {
	return &topicList{read: read, turn: make(chan struct{}, 1)}
}

// since implements rights.LocalBroker.Topics.
func (l *topicList) since(ctx context.Context, since time.Time) map[string]bool {
	select {
	case l.turn <- struct{}{}:
	case <-ctx.Done():
		return nil
	}
	defer func() { <-l.turn }()
	if l.asked.After(since) {
		return l.names
	}

	select {
	case <-time.After(time.Until(l.ended.Add(listingPause))):
	case <-ctx.Done():
		return nil
	}

	// Other clients wait for the result, so the request outlives this one.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), listingTimeout)
	defer cancel()
	l.asked = time.Now()
	topics, _ := l.read(ctx) // without the list, the proxy probes each topic by its name
	l.ended = time.Now()

	l.names = make(map[string]bool, len(topics))
	for _, t := range topics {
		l.names[t.Name] = true
	}
	return l.names
}
