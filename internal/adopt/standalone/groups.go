package standalone

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/changes"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/sys/stall"
	"lockstep/internal/sys/watch"
)

const (
	// settleFor is the time between reading a shard and writing it.
	settleFor = 200 * time.Millisecond
	// spreadOver is the time over which a turn's commits are sent. In a burst, they would delay the broker's records.
	spreadOver = 750 * time.Millisecond
	// longestPause between commits lets a turn with few groups end early.
	longestPause = 50 * time.Millisecond
	// groupsPerRead bounds how long the catalog's next entry waits for the Keeper.
	groupsPerRead = 64
	// retryAfter is the pause after the broker has refused a group for good, as it does without a permission.
	retryAfter = time.Minute
	// checkEvery is how often a group is read back while none of its topics changes.
	checkEvery = 5 * time.Minute
	// A turn reads back at most this many groups and offsets of which nothing is known to have changed. The others wait for the next.
	checkedGroups  = 100
	checkedOffsets = 20_000
	// defaultRetention is Kafka's offsets.retention.minutes.
	defaultRetention = 7 * 24 * time.Hour
)

var seed = maphash.MakeSeed()

var allShards = func() (all []int) {
	for i := range shards {
		all = append(all, i)
	}
	return all
}()

// groupsCopy has the groups that the broker has or is to have.
type groupsCopy struct {
	shards   [shards]shard
	replicas *replicas
	seen     changes.Cursor // of the catalog's groups
	version  uint64         // Node.TopicsVersion at the last turn
	// refreshAfter is the age at which an unchanged offset is committed again.
	refreshAfter time.Duration
	// convertsToStreams is the result of broker.Admin.ConvertsToStreamsGroups.
	convertsToStreams bool
}

func loadGroups(ctx context.Context, node Node, b *broker.Admin) (groupsCopy, error) {
	c := groupsCopy{replicas: newReplicas(node), refreshAfter: offsetsRetention(ctx, b) / 4}
	for i := range c.shards {
		c.shards[i] = newShard(time.Now().Add(time.Duration(i) * turnEvery))
	}

	var err error
	if c.convertsToStreams, err = b.ConvertsToStreamsGroups(ctx); err != nil {
		return c, err
	}
	protocols, err := b.GroupProtocols(ctx)
	for name, protocol := range protocols {
		c.shards[shardOf(name)].groups[name] = &groupCopy{protocol: protocol}
	}
	return c, err
}

// offsetsRetention assumes Kafka's default for a broker that does not show its settings.
func offsetsRetention(ctx context.Context, b *broker.Admin) time.Duration {
	value, err := b.Setting(ctx, synonyms.OffsetsRetention)
	minutes, _ := strconv.ParseInt(value, 10, 32) // 0 if there is none
	if err != nil || minutes <= 0 {
		return defaultRetention
	}
	return time.Duration(min(minutes, int64(defaultRetention/time.Minute))) * time.Minute
}

// writeDueGroups gives their turn to the shards whose time has come, and reports whether the broker was changed.
func (k *Keeper) writeDueGroups(ctx context.Context) (changed bool) {
	now := time.Now()
	var due []int
	for i := range k.copy.groups.shards {
		s := &k.copy.groups.shards[i]
		if s.due.After(now) {
			continue
		}
		s.due = s.due.Add((now.Sub(s.due)/period + 1) * period) // a late shard keeps its place among the others
		due = append(due, i)
	}

	if len(due) == 0 {
		return false
	}
	groups := k.readShards(due)
	if len(groups) > 0 && !watch.Pause(ctx, settleFor) {
		return false
	}
	k.plan(groups)
	addChecks(groups)
	return k.writeShards(ctx, due, groups, spreadOver)
}

// writeAllGroups is for a copy that has just been loaded, so it commits every group, and then reads it back.
func (k *Keeper) writeAllGroups(ctx context.Context) (f Flushed, err error) {
	groups := k.readShards(allShards)
	k.plan(groups)
	k.writeShards(ctx, allShards, groups, 0)

	var outdated []string
	for _, g := range groups {
		switch failed := g.copy.err; {
		case errors.Is(failed, broker.ErrGroupOccupied):
			f.Occupied = append(f.Occupied, g.name)
		case errors.Is(failed, broker.ErrUnsupported) && g.isShare:
			f.Unsupported = append(f.Unsupported, g.name)
		case failed != nil:
			outdated = append(outdated, shortName(g.name))
			err = cmp.Or(err, failed)
		case len(g.committed) > 0:
			f.Groups++
			f.Offsets += len(g.offsets)
			f.Missing += len(g.committed) - len(g.offsets)
			f.Again += g.finished
		}
		if g.isUnserved() {
			f.Unserved = append(f.Unserved, g.name)
		}
		if k.copy.groups.mustBeConverted(g) {
			f.Streams = append(f.Streams, g.name)
		}
	}
	slices.Sort(f.Occupied)
	slices.Sort(f.Unserved)
	slices.Sort(f.Streams)
	if err != nil {
		return f, fmt.Errorf("the broker's offsets of the groups %q are not current: %w", sortedOnce(outdated), err)
	}
	return f, nil
}

// readShards returns the groups of some shards that need a turn: those of the cluster, and those that only the broker has.
func (k *Keeper) readShards(due []int) (groups []*group) {
	c := &k.copy.groups
	c.follow(k.node)

	for _, i := range due {
		s := &c.shards[i]
		s.addOverdue(c.refreshAfter)
		for names := range slices.Chunk(slices.Collect(maps.Keys(s.unsettled)), groupsPerRead) {
			k.node.ReadCatalog(func(g *fsm.Group) {
				for _, name := range names {
					groups = append(groups, readGroup(g.Catalog, name, s.groups[name]))
				}
			})
		}
	}
	for _, g := range groups {
		if g.isShare {
			g.addPositions(k.node.SharePositions(g.shareName))
		}
	}
	return groups
}

func (k *Keeper) plan(groups []*group) {
	for _, g := range groups {
		g.fitTo(k.copy.groups.replicas)
		g.plan(k.copy.groups.refreshAfter)
	}
}

// addChecks lets the groups be read back that have waited longest for it, at a bounded cost.
func addChecks(groups []*group) {
	waiting := slices.DeleteFunc(slices.Clone(groups), func(g *group) bool {
		return g.checks || g.copy.isPaused() || !g.copy.mayHaveChanged()
	})
	slices.SortFunc(waiting, func(a, b *group) int { return a.copy.checked.Compare(b.copy.checked) })

	offsets := 0
	for _, g := range waiting[:min(len(waiting), checkedGroups)] {
		if offsets >= checkedOffsets {
			return
		}
		g.checks = true
		offsets += len(g.offsets)
	}
}

// writeShards does what is planned for the groups, and reports whether the broker was changed.
func (k *Keeper) writeShards(ctx context.Context, due []int, groups []*group, spread time.Duration) (changed bool) {
	c := &k.copy.groups
	planned := slices.DeleteFunc(slices.Clone(groups), func(g *group) bool { return !g.commits && !g.checks })
	k.writeGroups(ctx, planned, c.replicas, spread)

	for _, i := range due {
		if c.shards[i].notes == nil {
			c.shards[i].notes = make(map[string]groupNote)
		}
	}
	for _, g := range groups {
		c.note(g)
		changed = changed || g.changed
	}
	return changed
}

// writeGroups uses more connections only for more groups, so that a small cluster keeps one.
func (k *Keeper) writeGroups(ctx context.Context, groups []*group, replicas *replicas, spread time.Duration) {
	var first, last []*group
	for _, g := range groups {
		if g.copy.timedOut { // a group that always times out must not come before the others
			last = append(last, g)
		} else {
			first = append(first, g)
		}
	}
	queue := make(chan *group)

	// After one timeout, the other groups do not wait for theirs.
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	if len(groups) > 0 && k.BeforeOffsets != nil {
		if err := k.BeforeOffsets(ctx); err != nil {
			giveUp(err)
		}
	}

	var writers sync.WaitGroup
	for _, b := range k.admins[:min(connections, (len(groups)+connections-1)/connections)] {
		writers.Go(func() {
			for g := range queue {
				g.write(ctx, b, replicas)
				if g.copy.err == nil {
					stall.Progress(ctx)
				} else if errors.Is(g.copy.err, context.DeadlineExceeded) {
					giveUp(g.copy.err)
				}
			}
		})
	}

	due := time.Now()
	pause := min(spread*connections/time.Duration(max(len(groups), 1)), longestPause)
	// The broker needs less CPU for a few commits that arrive together than for each on its own.
	for together := range slices.Chunk(append(first, last...), connections) {
		watch.Pause(ctx, time.Until(due))
		due = due.Add(pause)
		for _, g := range together {
			queue <- g
		}
	}
	close(queue)
	writers.Wait()
}

// lastWriteWithin bounds what CatchUp adds to a planned stop, including the rest of a turn that has begun.
const lastWriteWithin = 2 * time.Second

// CatchUp gives every shard its turn now, so that a node that stops leaves current offsets behind. Unlike Flush, it needs no quorum,
// and writes only what has changed. Any goroutine may call it.
func (k *Keeper) CatchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lastWriteWithin)
	defer cancel()
	if !k.lock(ctx) {
		return
	}
	defer k.unlock()

	since, writable := k.node.BrokerRun()
	if !writable || k.node.MayRollBack() {
		return
	}
	if k.copy != nil && k.copy.since.Equal(since) {
		groups := k.readShards(allShards)
		k.plan(groups)
		k.writeShards(ctx, allShards, groups, 0)
	}
}
