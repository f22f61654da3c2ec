package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/fsm/partlog"
	"lockstep/internal/adopt"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/broker"
	"lockstep/internal/watch"
	"lockstep/kafkawire"
)

const (
	minPause, maxPause = 200 * time.Millisecond, 30 * time.Second
	// topicsAtOnce is how many topics are created, or adopted, at the same time.
	topicsAtOnce = 8
	// producerDistance keeps the ids that the cluster gives out away from those that running clients got
	// after the point. Otherwise an old producer's batch could pass for a new one's repeat.
	producerDistance = 1 << 32
)

var (
	errWrittenTo = errors.New("something else writes to that topic on the broker")
	errTaken     = errors.New("another topic has got the name meanwhile: delete that and restore again, or pass --as")
	errNoStore   = errors.New("backup.to is no longer set")
)

// untouched are the configs of a topic while it is restored.
var untouched = map[string]string{"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}

// run tries until the restore is done. Every attempt goes on from what the catalog and the broker have.
func (r *Restorer) run(ctx context.Context, p *Plan) {
	for pause, said := minPause, ""; ; pause = min(2*pause, maxPause) {
		err := r.attempt(ctx, p)
		if err == nil || errors.Is(err, errTaken) {
			last := Progress{Plan: p.ID, Total: p.Bytes, Done: err == nil}
			if err != nil {
				last.Problem, last.Lasts = err.Error(), true
			}
			if err = r.end(last); err == nil {
				r.log.Info("the restore has ended", "point", p.Point, "topics", len(p.Topics), "problem", last.Problem)
				return
			}
		}
		if ctx.Err() != nil {
			return
		}
		if err.Error() != said {
			said = err.Error()
			r.log.Warn("the restore stands still, and is tried again", "error", err)
		}
		r.progress.Set(Progress{Plan: p.ID, Total: p.Bytes, Problem: err.Error(), Lasts: archive.Lasts(err) || errors.Is(err, errWrittenTo) || errors.Is(err, errNoStore)})
		if !watch.Pause(ctx, pause) {
			return
		}
	}
}

func (r *Restorer) step(p *Plan, what string) {
	r.progress.Set(Progress{Plan: p.ID, Total: p.Bytes, Step: what})
}

func (r *Restorer) attempt(ctx context.Context, p *Plan) error {
	if err := r.cfg.Adopter.AwaitRestored(ctx); err != nil {
		return err
	}
	todo, taken, err := r.unfinished(ctx, p)
	if err != nil || len(todo) == 0 && len(p.Topics) > 0 {
		return cmp.Or(err, taken)
	}
	chain, state, err := r.load(ctx, p)
	if err != nil {
		return err
	}
	if p.Order.Topic == "" && !slices.ContainsFunc(p.names(), r.cfg.Adopter.Adopted) {
		if err := r.restoreAccess(ctx, p, state); err != nil {
			return fmt.Errorf("restore the ACLs, quotas and users: %w", err)
		}
	}
	if err := r.write(ctx, p, todo, chain, state); err != nil {
		return err
	}
	r.step(p, "adopting")
	offsets := committedOffsets(state)
	return cmp.Or(each(todo, func(t Topic) error { return r.adopt(ctx, p, t, state, offsets[t.ID]) }), taken)
}

func each(topics []Topic, do func(Topic) error) error {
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

// unfinished returns the topics that the catalog lacks. If another node has restored one meanwhile, the part
// of it on this broker is in the way of its replica, and is removed.
func (r *Restorer) unfinished(ctx context.Context, p *Plan) (todo []Topic, taken, err error) {
	for _, t := range p.Topics {
		if !r.cfg.Adopter.NameTaken(t.Name) {
			todo = append(todo, t)
			continue
		}
		left, err := r.cfg.Adopter.Unadopted(ctx, t.Name)
		if left || !r.cfg.Adopter.Adopted(t.Name) {
			taken = fmt.Errorf("topic %s: %w", t.Name, errTaken)
		}
		if left {
			err = r.remove(ctx, t)
		}
		if err != nil {
			return nil, nil, err
		}
	}
	return todo, taken, nil
}

// remove deletes a topic on the broker, if no cluster has it and only a restore has written to it.
func (r *Restorer) remove(ctx context.Context, t Topic) error {
	if left, err := r.cfg.Adopter.Unadopted(ctx, t.Name); !left {
		return err
	}
	info, err := r.cfg.Broker.Topic(ctx, t.Name)
	if err != nil {
		return err
	}
	if _, err := r.ownEnds(ctx, t.Name, info.Partitions); errors.Is(err, errWrittenTo) {
		r.log.Warn("a topic of the restore stays on the broker", "topic", t.Name, "reason", err)
		return nil
	} else if err != nil {
		return err
	}
	return r.cfg.Broker.DeleteTopic(ctx, t.Name)
}

// ownEnds returns the log ends of a topic on the broker.
func (r *Restorer) ownEnds(ctx context.Context, topic string, partitions int32) (map[int32]int64, error) {
	starts, ends, err := r.cfg.Broker.LogEnds(ctx, topic, partitions)
	for n, end := range ends {
		if end == starts[n] {
			continue
		}
		last, err := broker.LastBatchIfAny(ctx, r.cfg.Broker, topic, n, end)
		if err != nil {
			return nil, err
		}
		if last != nil && partlog.Foreign(noTopic, last) != "" {
			return nil, errWrittenTo
		}
	}
	return ends, err
}

// restoreAccess comes before any topic, so that none is open to all for a moment.
func (r *Restorer) restoreAccess(ctx context.Context, p *Plan, s *format.State) error {
	var quotas []kafkawire.QuotaChange
	for q, value := range s.Quotas {
		quotas = append(quotas, kafkawire.QuotaChange{Quota: q, Value: value})
	}
	ctx, cancel := context.WithTimeout(ctx, 2*maxPause)
	defer cancel()
	return errors.Join(r.cfg.Access.CreateACLs(ctx, slices.Collect(maps.Keys(s.ACLs))), r.cfg.Access.AlterQuotas(ctx, quotas), r.cfg.Access.SetSealedUsers(ctx, users(p, s)))
}

// write reads the generation once, and writes all topics.
func (r *Restorer) write(ctx context.Context, p *Plan, topics []Topic, chain []archive.Point, s *format.State) error {
	if err := each(topics, func(t Topic) error { return r.create(ctx, t) }); err != nil {
		return err
	}
	appender := r.cfg.Broker.NewAppender()
	defer func() { _ = appender.Close() }() // drain has told of every append
	session, err := appender.Session(ctx)
	if err != nil {
		return fmt.Errorf("connect to the broker: %w", err)
	}
	out, logs, done := newPipe(session), make(map[format.Place]*Log), p.Bytes
	for _, t := range topics {
		ends, err := r.ownEnds(ctx, t.Name, t.Partitions)
		if err != nil {
			return fmt.Errorf("topic %s: %w", t.Name, err)
		}
		done -= t.Bytes
		stamps := cmp.Or(s.Topics[t.ID].Config["message.timestamp.type"], s.Cluster.Defaults["message.timestamp.type"]) == "LogAppendTime"
		for n := range t.Partitions {
			logs[format.Place{Topic: t.ID, Partition: n}] = &Log{At: ends[n], Stamps: stamps, Append: func(it partlog.Item) error {
				if r.cfg.Adopter.NameTaken(t.Name) { // by a client that came a moment before the order
					return fmt.Errorf("topic %s was created meanwhile", t.Name)
				}
				return out.append(ctx, t.Name, n, it)
			}}
		}
	}
	r.bytes.Store(done)
	r.step(p, "writing")
	if err := Replay(ctx, r.cfg.Archive, chain, s, logs, p.Order.SkipOffsets, func(n int64) { r.bytes.Add(n) }); err != nil {
		return err
	}
	return out.drain(ctx)
}

// create makes a topic on the broker, or completes the one of an earlier attempt.
func (r *Restorer) create(ctx context.Context, t Topic) error {
	left, err := r.cfg.Adopter.Unadopted(ctx, t.Name)
	switch {
	case err != nil:
		return err
	case left:
		return r.cfg.Broker.ExtendTopic(ctx, t.Name, t.Partitions)
	}
	// This fails while the broker still has the deleted topic of that name.
	_, err = r.cfg.Broker.CreateTopic(ctx, t.Name, t.Partitions, untouched)
	return err
}

func committedOffsets(s *format.State) map[uint64][]fsm.AdoptedOffset {
	all := make(map[uint64][]fsm.AdoptedOffset)
	for at, o := range s.Offsets {
		all[at.Topic] = append(all[at.Topic], fsm.AdoptedOffset{Group: []byte(at.Group), Partition: at.Partition, Offset: o.Offset, Metadata: []byte(o.Metadata)})
	}
	for at, start := range s.Queues {
		all[at.Topic] = append(all[at.Topic], fsm.AdoptedOffset{Group: []byte(at.Group), Partition: at.Partition, Offset: start, Share: true})
	}
	return all
}

func (r *Restorer) adopt(ctx context.Context, p *Plan, t Topic, s *format.State, offsets []fsm.AdoptedOffset) error {
	restored := adopt.Restored{Name: t.Name, Config: t.Config, Offsets: offsets, Epochs: s.Topics[t.ID].Epochs}
	for group, config := range s.GroupConfigs {
		restored.GroupConfigs = append(restored.GroupConfigs, consumers.GroupConfig{Group: []byte(group), Set: config})
	}
	if name, _ := format.ParseName(p.Point); name.Generation.Cluster != r.cfg.Setting().Folder {
		restored.LastProducer = s.Cluster.NextProducer + producerDistance
	}
	for n := range t.Partitions {
		part := s.Partitions[format.Place{Topic: t.ID, Partition: n}]
		restored.Ends = append(restored.Ends, part.End+p.Order.SkipOffsets)
		if part.Start == 0 {
			continue
		}
		// A broker that deletes nothing keeps the fillers, and no client sees those.
		if _, err := r.cfg.Broker.DeleteRecords(ctx, t.Name, n, part.Start); err != nil && !broker.RefusesDeletion(err) {
			return err
		}
	}
	return r.cfg.Adopter.AdoptRestored(ctx, restored)
}
