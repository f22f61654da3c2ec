package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/adopt"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/segment/staging"
	"lockstep/internal/sys/watch"
)

const (
	minPause          = 200 * time.Millisecond
	maxPause          = 30 * time.Second
	spacePollInterval = 200 * time.Millisecond
	// topicsAtOnce is how many topics are created, or adopted, concurrently.
	topicsAtOnce = 8
)

var (
	errForeignWrite = errors.New("something else writes to that topic on the broker")
	errNameTaken    = errors.New("another topic has taken the name in the meantime: run lockstep restore again, which keeps that topic's records")
	errNoStore      = errors.New("backup.to is no longer set")

	errCreatedMeanwhile = errors.New("it was created meanwhile")
)

// noRetentionConfig disables retention and compaction while a topic is restored.
var noRetentionConfig = map[string]string{kafkaconfig.CleanupPolicy: "delete", kafkaconfig.RetentionMs: "-1", kafkaconfig.RetentionBytes: "-1"}

// run retries until the restore is done. Each attempt resumes from the state of the catalog and the broker.
func (r *Restorer) run(ctx context.Context, p *Plan) {
	r.startedOver = make(map[string]bool)
	lastLogged := ""
	for range watch.Retries(ctx, minPause, maxPause) {
		err := r.try(ctx, p)
		if err == nil || endsRestore(err) {
			last := Progress{Plan: p.ID, Total: p.totalBytes(), Done: err == nil}
			if err != nil {
				last.Problem = err.Error()
				last.Permanent = true
			}
			if err = r.end(ctx, p, last); err == nil {
				r.log.Info("the restore has ended", "point", p.Point, "topics", len(p.Topics), "problem", last.Problem)
				return
			}
		}
		if ctx.Err() != nil {
			return
		}
		if err.Error() != lastLogged {
			lastLogged = err.Error()
			r.log.Warn("the restore makes no progress, and is being retried", "error", err)
		}
		r.progress.Set(Progress{Plan: p.ID, Total: p.totalBytes(), Problem: err.Error(),
			Permanent: needsOperator(err)})
	}
}

func needsOperator(err error) bool {
	return archive.IsPermanent(err) || errors.Is(err, errForeignWrite) || errors.Is(err, errNoStore) || errors.Is(err, errNoAuthorizer)
}

func (r *Restorer) setStep(p *Plan, what string) {
	r.progress.Set(Progress{Plan: p.ID, Total: p.totalBytes(), Step: what})
}

func (r *Restorer) try(ctx context.Context, p *Plan) error {
	if p.Merge != nil && p.Merge.InUse != 0 {
		if err := r.takeOver(ctx, p); err != nil {
			return err
		}
	}
	if err := r.cfg.Adopter.AwaitRestored(ctx); err != nil {
		return err
	}
	todo, nameErr, err := r.resolvePending(ctx, p)
	if err != nil || len(todo) == 0 && len(p.Topics) > 0 {
		return cmp.Or(err, nameErr)
	}
	if err := r.mark(ctx, namesOf(todo), true); err != nil {
		return err
	}
	c, err := r.loadContents(ctx, p)
	if err != nil {
		return err
	}
	state := c.state
	a := &attempt{Restorer: r, plan: p, contents: *c, offsets: committedOffsets(state)}
	if len(p.FinishedTopics) == 0 {
		a.groupConfigs = groupConfigs(p, state)
		if p.Request.Topic == "" {
			err = r.restoreAccess(ctx, p, state)
		}
		if err != nil {
			return fmt.Errorf("restore the ACLs, quotas and users: %w", err)
		}
	}
	a.aclsInForceAt = aclsInForceAt(p, state, r.cfg.Target())
	r.bytes.Store(max(0, p.totalBytes()-spaceOf(todo, p.Segments)))
	for i := range todo { // a plan from an older build has no filler counts
		todo[i].setFillerEstimates(state)
	}
	for _, topics := range quickestFirst(todo, r.cfg.Target().Segments) { // a failed pass does not stop the later ones
		err = cmp.Or(err, a.pass(ctx, topics))
	}
	return cmp.Or(err, nameErr)
}

// attempt is the state that the passes of one attempt to restore share.
type attempt struct {
	*Restorer
	plan *Plan
	contents
	offsets      map[uint64][]fsm.AdoptedOffset // by topic
	groupConfigs []consumers.GroupConfig        // adopted with the first pass

	aclsInForceAt time.Time
}

// pass reads the backup for some of the topics, writes them to the broker, and adopts them.
func (a *attempt) pass(ctx context.Context, topics []Topic) error {
	if err := a.write(ctx, topics); err != nil {
		return err
	}
	if err := a.awaitFreeSpace(ctx, topics); err != nil {
		return err
	}
	if err := a.awaitProtection(ctx); err != nil {
		return err
	}
	a.setStep(a.plan, "adopting")
	if a.plan.Merge != nil {
		if err := a.removeMembers(ctx, a.state); err != nil {
			return err
		}
	}
	if err := forEachTopic(topics, func(t Topic) error { return a.adopt(ctx, t) }); err != nil {
		return err
	}
	a.groupConfigs = nil
	return a.markFinished(ctx, a.plan, namesOf(topics))
}

// markFinished records topics as finished, and releases their reserved names.
func (r *Restorer) markFinished(ctx context.Context, p *Plan, names []string) error {
	if len(names) == 0 {
		return nil
	}
	if err := r.mark(ctx, names, false); err != nil {
		return err
	}
	p.FinishedTopics = slices.Sorted(slices.Values(append(p.FinishedTopics, names...)))
	r.cfg.Adopter.Restoring(namesOf(p.pending()))
	r.discardFiles(func(key staging.Key) bool { return slices.Contains(names, key.Name) })
	return writePlan(r.cfg.DataDir, p)
}

// awaitFreeSpace waits until the other brokers have space to copy the topics. Otherwise the Raft logs would grow, and slow producers.
func (a *attempt) awaitFreeSpace(ctx context.Context, topics []Topic) error {
	for {
		why := a.cfg.FreeSpace(true).shortage(spaceOf(topics, a.cfg.Target().CopySegments))
		if why == "" {
			return nil
		}
		a.showWaiting("it waits, because " + why + ": delete a topic, lower a retention or add space")
		if !watch.Pause(ctx, spacePollInterval) {
			return context.Cause(ctx)
		}
	}
}

// showWaiting publishes the reason why the restore is waiting. An empty reason means that it is writing.
func (a *attempt) showWaiting(why string) {
	a.progress.Set(Progress{Plan: a.plan.ID, Total: a.plan.totalBytes(), Step: "writing", Problem: why})
}

func forEachTopic(topics []Topic, do func(Topic) error) error {
	var g errgroup.Group
	var failed atomic.Bool
	g.SetLimit(topicsAtOnce)
	for _, t := range topics {
		g.Go(func() (err error) {
			if failed.Load() {
				return nil
			}
			if err = do(t); err != nil {
				failed.Store(true)
				return fmt.Errorf("topic %s: %w", t.Name, err)
			}
			return nil
		})
	}
	return g.Wait()
}

// resolvePending returns the topics that are not in the catalog yet, and records adopted ones as finished. If another topic has taken
// a name, it deletes the partly restored topic on this broker, which would block that topic's replica, and reports this in nameErr.
func (r *Restorer) resolvePending(ctx context.Context, p *Plan) (todo []Topic, nameErr, err error) {
	var finished []string
	for _, t := range p.pending() {
		if !r.cfg.Adopter.NameTaken(t.Name) {
			todo = append(todo, t)
			continue
		}
		unadopted, err := r.cfg.Adopter.Unadopted(ctx, t.Name)
		if unadopted || !r.cfg.Adopter.Adopted(t.Name) {
			nameErr = fmt.Errorf("topic %s: %w", t.Name, errNameTaken)
		} else {
			finished = append(finished, t.Name)
		}
		if unadopted {
			err = r.removeUnadopted(ctx, t.Name)
		}
		if err != nil {
			return nil, nil, err
		}
	}
	return todo, nameErr, r.markFinished(ctx, p, finished)
}

// committedOffsets returns the groups' offsets by topic. One beyond the log end, as among reserved offsets, is lowered to it.
func committedOffsets(s *format.State) map[uint64][]fsm.AdoptedOffset {
	all := make(map[uint64][]fsm.AdoptedOffset)
	for at, o := range s.Offsets {
		offset := min(o.Offset, s.Partitions[at.TP].End)
		all[at.Topic] = append(all[at.Topic], fsm.AdoptedOffset{Group: []byte(at.Group), Partition: at.Partition, Offset: offset, Metadata: []byte(o.Metadata)})
	}
	for at, start := range s.ShareOffsets {
		start = min(start, s.Partitions[at.TP].End)
		all[at.Topic] = append(all[at.Topic], fsm.AdoptedOffset{Group: []byte(at.Group), Partition: at.Partition, Offset: start, Share: true})
	}
	return all
}

func (a *attempt) adopt(ctx context.Context, t Topic) error {
	r := a.Restorer
	p := a.plan
	s := a.state
	restored := adopt.Restored{Name: t.Name, Point: p.Point, Config: t.Config, GroupConfigs: a.groupConfigs,
		Epochs: s.Topics[t.ID].Epochs, Factor: s.Topics[t.ID].ReplicationFactor}
	restored.Offsets = withAddedPartitions(a.offsets[t.ID], s.Topics[t.ID].Partitions, t.Partitions)
	if p.Merge != nil {
		restored.KafkaID = p.Merge.KafkaID
		restored.Continues = a.continues
	}
	if name, _ := format.ParseName(p.Point); name.Generation.ClusterFolder != r.cfg.Target().Folder {
		restored.LastProducer = fsm.ProducerIDAfter(s.Cluster.NextProducer, time.Now().UnixMicro())
		restored.EpochOffset = s.Cluster.LeaderEpoch + fsm.SkippedEpochs
	}

	loaded, err := a.isLoaded(ctx, t)
	if err != nil {
		return err
	}
	restored.Logs = foreigntopics.RestoredLogs{Gaps: t.keepsGaps(), Loaded: loaded}

	starts, ends, err := r.cfg.Broker.LogEnds(ctx, t.Name, t.Partitions)
	if err != nil {
		return err
	}
	for n := range t.Partitions {
		part := s.Partitions[t.tp(n)]
		first := t.firstNewOffset(s, n)
		restored.FirstNew = append(restored.FirstNew, first)
		// The log may be longer than at the point if release 1.5.0, which wrote the gap at once, began this restore.
		restored.Ends = append(restored.Ends, min(max(ends[n], part.End), first))
		if part.Start <= starts[n] {
			continue
		}
		// A broker without DeleteRecords keeps the padding below the log start, which clients never see.
		if _, err := r.cfg.Broker.DeleteRecords(ctx, t.Name, n, part.Start); err != nil && !broker.RefusesDeletion(err) {
			return err
		}
	}
	return r.cfg.Adopter.AdoptRestored(ctx, restored)
}
