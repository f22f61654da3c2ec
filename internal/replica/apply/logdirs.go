package apply

import (
	"context"
	"time"

	"lockstep/internal/replica/apply/brokerdisk"
)

const (
	// findAgain is the pause after a search that found no log directories. The broker may have
	// had no topic to recognise them by.
	findAgain = 30 * time.Second
	// findLimit bounds a search.
	findLimit = 10 * time.Second
	// maxSearchedTopics is how many topics a search tries.
	maxSearchedTopics = 8
	// checkedPartitions is how many partitions of a topic are checked on disk after each flush of configured directories.
	checkedPartitions = 2
)

// findLogDirs returns the log directories of a broker on this machine, nil if it does not find them. The broker reports its
// directories (DescribeLogDirs), and findLogDirs checks that they hold the broker's topics: in a container the same paths may be
// other directories.
func (a *Applier) findLogDirs(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, findLimit)
	defer cancel()
	for _, t := range a.topics.BoundTopics(maxSearchedTopics) {
		b, _ := a.topics.Binding(t.ID)
		info, err := a.cfg.Broker.Topic(ctx, b.Name)
		if err != nil || info.UUID != b.UUID {
			continue
		}
		dirs, err := a.cfg.Broker.LogDirs(ctx, b.Name, info.Partitions)
		if err != nil {
			a.log.Debug("the broker does not say where its log directories are", "topic-id", t.ID, "error", err)
			return nil
		}
		if paths := brokerdisk.PathsHere(dirs, b.Name, b.UUID); paths != nil {
			return paths
		}
	}
	return nil
}

// foreignLogDirs reports whether the configured directories are known to be another broker's. It checks twice, because the topic
// may be deleted between the broker's response and the look at the disk. If the broker does not respond, it returns were, the
// previous result.
func (a *Applier) foreignLogDirs(ctx context.Context, configured []string, were bool) bool {
	if !a.brokerUp() {
		return were
	}
	ctx, cancel := context.WithTimeout(ctx, findLimit)
	defer cancel()
	look := func() bool {
		for _, t := range a.topics.BoundTopics(maxSearchedTopics) {
			b, _ := a.topics.Binding(t.ID)
			info, err := a.cfg.Broker.Topic(ctx, b.Name)
			if err != nil {
				continue
			}
			dirs, err := a.cfg.Broker.LogDirs(ctx, b.Name, min(info.Partitions, checkedPartitions))
			if err != nil {
				break
			}
			return brokerdisk.Foreign(configured, dirs, b.Name, info.UUID)
		}
		return were
	}
	first := look()
	return first && look()
}
