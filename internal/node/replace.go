package node

import "context"

// countTopics counts the broker's topics, without internal ones and the examination's. A broker that is not up
// may not know them yet.
func (b *localBroker) countTopics(ctx context.Context) (n int, err error) {
	if !b.health.State().Up {
		return 0, errUnhealthy
	}
	topics, err := b.Topics(ctx)
	for _, t := range topics {
		if !t.Internal {
			n++
		}
	}
	return n, err
}
