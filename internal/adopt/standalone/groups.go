package standalone

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"lockstep/fsm"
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
	replicas *replicas // nil before the first turn
	// refreshAfter is the age at which an unchanged offset is committed again.
	refreshAfter time.Duration
}

type shard struct {
	groups map[string]*groupCopy
	due    time.Time
	// read is the version that the shard was last read at. Until settledUntil, it needs no look unless that has changed.
	read         version
	settledUntil time.Time
	err          error
}

type version struct{ catalog, topics uint64 }

func loadGroups(ctx context.Context, b *broker.Admin) (groupsCopy, error) {
	c := groupsCopy{refreshAfter: offsetsRetention(ctx, b) / 4}
	for i := range c.shards {
		c.shards[i] = shard{groups: make(map[string]*groupCopy), due: time.Now().Add(time.Duration(i) * turnEvery)}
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

func shardOf(group string) int { return int(maphash.String(seed, group) % shards) }

func (c *groupsCopy) failure() (err error) {
	for i := range c.shards {
		err = cmp.Or(err, c.shards[i].err)
	}
	return err
}

// writeDueGroups gives their turn to the shards whose time has come, and reports whether the broker was changed.
func (k *Keeper) writeDueGroups(ctx context.Context) (changed bool) {
	now := time.Now()
	current := k.version()
	var due []int
	for i := range k.copy.groups.shards {
		s := &k.copy.groups.shards[i]
		if s.due.After(now) {
			continue
		}
		s.due = s.due.Add((now.Sub(s.due)/period + 1) * period) // a late shard keeps its place among the others
		if s.read != current || now.After(s.settledUntil) {
			due = append(due, i)
		}
	}

	if len(due) == 0 {
		return false
	}
	groups := k.readShards(due, current)
	if len(groups) > 0 && !watch.Pause(ctx, settleFor) {
		return false
	}
	return k.writeShards(ctx, due, groups, spreadOver)
}

func (k *Keeper) version() version {
	v := version{topics: k.node.TopicsVersion()}
	k.node.ReadCatalog(func(g *fsm.Group) { v.catalog = g.Index })
	return v
}

// writeAllGroups is for a copy that has just been loaded.
func (k *Keeper) writeAllGroups(ctx context.Context) (f Flushed, err error) {
	groups := k.readShards(allShards, k.version())
	k.writeShards(ctx, allShards, groups, 0)

	for _, g := range groups {
		switch failed := g.copy.err; {
		case errors.Is(failed, broker.ErrGroupOccupied):
			f.Occupied = append(f.Occupied, g.name)
		case errors.Is(failed, broker.ErrUnsupported) && g.isShare:
			f.Unsupported = append(f.Unsupported, g.name)
		case failed != nil:
			err = cmp.Or(err, failed)
		case len(g.committed) > 0:
			f.Groups++
			f.Offsets += len(g.offsets)
			f.Missing += len(g.committed) - len(g.offsets)
			f.Again += g.finished
		}
	}
	slices.Sort(f.Occupied)
	return f, err
}

// readShards returns the groups of some shards: those of the cluster, and those that only the broker has.
func (k *Keeper) readShards(due []int, current version) (groups []*group) {
	c := &k.copy.groups
	if c.replicas == nil || c.replicas.version != current.topics {
		c.replicas = readReplicas(k.node, current.topics)
	}
	k.node.ReadCatalog(func(g *fsm.Group) {
		for name := range g.Catalog.Consumers.Groups {
			i := shardOf(name)
			if slices.Contains(due, i) && c.shards[i].groups[name] == nil {
				c.shards[i].groups[name] = new(groupCopy)
			}
		}
	})

	for _, i := range due {
		s := &c.shards[i]
		s.read = current
		for names := range slices.Chunk(slices.Collect(maps.Keys(s.groups)), groupsPerRead) {
			k.node.ReadCatalog(func(g *fsm.Group) {
				for _, name := range names {
					groups = append(groups, readGroup(g.Catalog, name, s.groups[name]))
				}
			})
		}
	}
	for _, g := range groups {
		if g.isShare {
			g.addPositions(k.node.SharePositions(g.name))
		}
	}
	return groups
}

// writeShards reports whether the broker was changed.
func (k *Keeper) writeShards(ctx context.Context, due []int, groups []*group, spread time.Duration) (changed bool) {
	c := &k.copy.groups
	var outdated []*group
	for _, g := range groups {
		g.fitTo(c.replicas)
		if g.isOutdated(c.refreshAfter) {
			outdated = append(outdated, g)
		}
	}
	k.writeGroups(ctx, outdated, c.replicas, spread)

	for _, i := range due {
		c.shards[i].settledUntil = time.Now().Add(c.refreshAfter / 2)
		c.shards[i].err = nil
	}
	for _, g := range groups {
		c.shards[shardOf(g.name)].note(g)
		changed = changed || g.changed
	}
	return changed
}

// note keeps the outcome of a group's turn.
func (s *shard) note(g *group) {
	// A share group's positions are not in the catalog, and the end of a log has no version either.
	if g.copy.err != nil || g.isShare || g.isLowered {
		s.settledUntil = time.Time{}
	}
	if !g.isShare || !errors.Is(g.copy.err, broker.ErrUnsupported) { // a broker that is too old could not serve the group anyway
		s.err = cmp.Or(s.err, g.copy.err)
	}
	if len(g.committed) == 0 && g.copy.isEmpty() {
		delete(s.groups, g.name)
	}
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
		k.writeShards(ctx, allShards, k.readShards(allShards, k.version()), 0)
	}
}
