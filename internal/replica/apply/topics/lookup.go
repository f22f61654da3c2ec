package topics

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"lockstep/internal/broker"
)

// lookup is the broker's Metadata response for a topic. All partitions of a topic connect at once, and each response lists every
// partition. The lanes that wait for the topic's name lock therefore share one lookup. Otherwise the work would grow with the
// square of the partition count.
type lookup struct {
	info            broker.TopicInfo
	asked, answered time.Time
}

// sharedFor is how long a lookup may be shared. No broker can be replaced in so short a time.
const sharedFor = 100 * time.Millisecond

// lookUp returns a lookup that began after since.
func (lk *Locked) lookUp(ctx context.Context, since time.Time) (l lookup, err error) {
	if l = lk.owner.inherited; l.asked.After(since) && time.Since(l.answered) < sharedFor {
		return l, nil
	}

	l.asked = time.Now()
	l.info, err = lk.k.broker.Topic(ctx, lk.Open.Name)
	l.answered = time.Now()
	return l, err
}

// endsAtOnce is how many partitions are asked for their log end at the same time. They share their requests.
const endsAtOnce = 256

func (k *Keeper) logEnds(ctx context.Context, name string, partitions int32) ([]int64, error) {
	ends := make([]int64, partitions)
	var all errgroup.Group
	all.SetLimit(endsAtOnce)
	for n := range partitions {
		all.Go(func() (err error) {
			_, ends[n], err = k.broker.LogEnd(ctx, name, n)
			return err
		})
	}

	if err := all.Wait(); err != nil {
		return nil, fmt.Errorf("read the log end offset: %w", err)
	}
	return ends, nil
}
