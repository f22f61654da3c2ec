package adopt

import (
	"context"
	"encoding/json"
	"fmt"

	"lockstep/fsm"
)

const (
	// partBytes is about the size of an entry with offsets.
	partBytes = 512 << 10
	// oneEntryBytes is what an entry can have of them, beside the topic's partitions.
	oneEntryBytes = 31 << 20
)

// MayEnter returns why the cluster cannot take that many committed offsets with a topic. Any goroutine.
func (c *Adopter) MayEnter(ctx context.Context, offsets []fsm.AdoptedOffset) error {
	if c.node.FeatureLevel() >= fsm.RestoreLevel {
		return nil
	}
	if text, _ := json.Marshal(offsets); len(text) > oneEntryBytes && !c.view.AwaitFeatureLevel(ctx, fsm.RestoreLevel) { // numbers and bytes always marshal
		return fmt.Errorf("its %d committed offsets do not fit one Raft entry, and not every node runs a build that takes them in parts; upgrade the others first", len(offsets))
	}
	return nil
}

// submitAdoption enters a topic in the catalog. If its offsets are many, they go ahead in parts. After an error
// the next reservation drops those.
func (c *Adopter) submitAdoption(ctx context.Context, order fsm.AdoptTopic) error {
	if err := c.MayEnter(ctx, order.Offsets); err != nil {
		return fmt.Errorf("%w: %w", ErrNotAdoptable, err)
	}
	if c.node.FeatureLevel() >= fsm.RestoreLevel {
		for _, part := range order.InParts(partBytes) {
			if _, err := c.submit(ctx, fsm.KindAdoptGroups, part); err != nil {
				return err
			}
		}
	}
	_, err := c.submit(ctx, fsm.KindAdoptTopic, order)
	return err
}

func (c *Adopter) submit(ctx context.Context, kind fsm.Kind, body any) (fsm.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, foreignTimeout)
	defer cancel()
	return c.requests.Submit(ctx, fsm.CatalogGroup, kind, body)
}
