package node

import "context"

// countTopics counts the broker's topics, excluding internal ones and Lockstep's probe topics. It fails unless the broker is up,
// because a starting broker may not have loaded its topics.
func (b *localBroker) countTopics(ctx context.Context) (int, error) {
	if !b.health.State().Up {
		return 0, errUnhealthy
	}
	names, err := b.UserTopicNames(ctx)
	return len(names), err
}
