package adopt

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/adopt/decisions"
	"lockstep/internal/adopt/standalone"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/replica/foreigntopics"
)

// A new cluster may begin on the brokers of an earlier one. Their topics have Lockstep's overrides in place of their own configs, and
// running clients know the earlier cluster's topic ids and leader epochs, not the broker's. The earlier nodes have noted all of that
// on their brokers.

// earlierStateFor is how long one reading of the state serves. Only the records of adopted topics change.
const earlierStateFor = time.Minute

// earlierState reads what an earlier cluster has left on the local broker. Any goroutine may call its methods.
type earlierState struct {
	broker   decisions.RowStore                           // nil: there is no such state
	running  func(context.Context) (fsm.TopicSeed, error) // identifies this node's cluster
	defaults func() map[string]string                     // Config.Defaults

	mu     sync.Mutex
	state  standalone.State
	readAt time.Time

	clock   decisions.EarlierClock
	clockAt time.Time
}

func (e *earlierState) read(ctx context.Context) (standalone.State, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.broker == nil || time.Since(e.readAt) < earlierStateFor {
		return e.state, nil
	}

	state, err := standalone.Read(ctx, e.broker)
	if err != nil && !errors.Is(err, standalone.ErrNoState) {
		return state, fmt.Errorf("read what an earlier cluster has noted on the broker: %w", err)
	}
	e.state = state
	e.readAt = time.Now()
	return state, nil
}

// readWithClock also saves the clock of the broker's decisions, which this cluster's first transaction would overwrite.
func (e *earlierState) readWithClock(ctx context.Context) (state standalone.State, clock decisions.EarlierClock, err error) {
	if state, err = e.read(ctx); err != nil || state.ID == "" {
		return state, clock, err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if time.Since(e.clockAt) < earlierStateFor {
		return state, e.clock, nil
	}

	running, err := e.running(ctx)
	if err == nil {
		clock, err = decisions.KeepEarlierClock(ctx, e.broker, running)
	}
	if err != nil {
		return state, clock, fmt.Errorf("read how far the broker has followed an earlier cluster: %w", err)
	}
	e.clock = clock
	e.clockAt = time.Now()
	return state, clock, nil
}

// runningCluster waits for the catalog, because a node that is replaying its Raft log would take its own cluster for an earlier one.
func (a *Adopter) runningCluster(ctx context.Context) (seed fsm.TopicSeed, err error) {
	if err := a.requests.CatalogCurrent(ctx); err != nil {
		return seed, err
	}
	a.node.Catalog().Read(func(g *fsm.Group) { seed = g.Catalog.TopicSeed })
	return seed, nil
}

// applyTo makes a scanned topic look to clients as it did in the earlier cluster.
func (e *earlierState) applyTo(ctx context.Context, name string, c *foreigntopics.Content) error {
	state, err := e.read(ctx)
	if err != nil {
		return err
	}
	var defaults map[string]string
	if e.defaults != nil {
		defaults = e.defaults()
	}
	continueEarlier(state, defaults, name, c)
	return nil
}

func continueEarlier(state standalone.State, defaults map[string]string, name string, c *foreigntopics.Content) {
	noted, found := state.TopicOf(broker.TopicInfo{Name: name, UUID: c.KnownAs.ID})
	var completeness standalone.Completeness
	if found {
		completeness = state.CompletenessOf(noted)
	}
	reserveOffsets(c, noted, completeness)
	lowerOffsets(c)
	if known := max(c.LastProducer, state.NextProducer); known >= fsm.ClientProducerBase { // a broker's own ids are lower
		c.LastProducer = fsm.ProducerIDAfter(known, time.Now().UnixMicro())
	}

	if !found {
		c.EpochOffset = fsm.SkippedEpochs // releases before 1.5.0 noted nothing
		return
	}

	highest := (&fsm.CatalogTopic{EpochOffset: max(noted.Epoch, 0)}).HighestEpoch(state.Term)
	c.EpochOffset = highest + fsm.SkippedEpochs
	c.Factor = noted.Factor
	if id, err := hex.DecodeString(noted.KafkaID); err == nil && len(id) == len(c.KnownAs.ID) {
		c.KnownAs.ID = [16]byte(id)
	}

	declared := make(map[string]string)
	maps.Copy(declared, noted.Declared)
	if _, own := declared[kafkaconfig.CleanupPolicy]; !own && broker.NamesCompact(c.Config) { // the new default may differ
		declared[kafkaconfig.CleanupPolicy] = c.Config[kafkaconfig.CleanupPolicy]
		declared[kafkaconfig.InheritedPolicy] = c.Config[kafkaconfig.CleanupPolicy]
	}
	for config, value := range noted.Inherited { // the new default might delete what the earlier one kept
		if _, own := declared[config]; !own && value != defaults[config] {
			declared[config] = value
		}
	}
	c.Declared = declared
	c.Config = declared // an empty Declared is not sent to other nodes
}

// lowerOffsets is for a log that has lost its end in a power cut. A group that had read that end would skip the next records.
func lowerOffsets(c *foreigntopics.Content) {
	for i, o := range c.Offsets {
		if o.Partition >= 0 && int(o.Partition) < len(c.Partitions) {
			c.Offsets[i].Offset = min(o.Offset, c.Partitions[o.Partition].End)
		}
	}
}
