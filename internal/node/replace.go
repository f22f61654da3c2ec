package node

import "context"

// countTopics counts the broker's topics, excluding internal ones and Lockstep's probe topics. It fails unless the broker is up,
// because a starting broker may not have loaded its topics.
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
