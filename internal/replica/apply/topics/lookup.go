package topics

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"lockstep/internal/broker"
)

// lookup is the broker's Metadata of a topic. All its partitions connect at once, and each response lists them all. So those that
// wait for the name's lock share one, or the work would grow with the square of their number.
type lookup struct {
	info            broker.TopicInfo
	asked, answered time.Time
}

// sharedFor is far too short for a broker to be replaced.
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
