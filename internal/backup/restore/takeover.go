package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/sys/watch"
)

// This file takes a topic from its running clients, so that it can be written again; see fsm.Pause. The topic is deleted only
// after this node has read back from the store every record that it will write.

const (
	// longestPause is above the default timeout of a transaction, and below the time after which Java's producer gives up.
	longestPause = 90 * time.Second
	// closePollInterval is how often the restore looks whether the deletion is complete.
	closePollInterval = 20 * time.Millisecond
)

// InUse changes a topic under its clients.
type InUse interface {
	MayDeleteTopics(ctx context.Context) (bool, error)
	// TakePoint returns the name of a complete restore point that has every acknowledged record of the topic.
	TakePoint(ctx context.Context, topic string) (string, error)
	// LogEnds returns the log end offset of every partition.
	LogEnds(ctx context.Context) (map[fsm.TP]int64, error)
	PauseTopic(ctx context.Context, topic uint64) (revision uint64, err error)
	LastBatches(ctx context.Context, topic, revision uint64) (fsm.LastBatches, error)
	ResumeTopic(ctx context.Context, topic uint64) error
	DeletePaused(ctx context.Context, topic uint64, condition fsm.ForRestore) error
	RemoveMembers(ctx context.Context, groups [][]byte) error
}

var (
	errDeletedByOther   = errors.New("the topic in use was deleted by somebody else meanwhile: run lockstep restore again")
	errPauseTooLong     = fmt.Errorf("the topic stays as it was, because its producers would have had to wait for over %s", longestPause)
	errTooManyProducers = fmt.Errorf("the topic stays as it was, because its producers may retry over %d batches: stop some of them and wait %d minutes, or %s",
		fsm.MaxLastBatches, fsm.ProducerProtectionMs/60_000, otherNameAdvice)
)

// endsRestore reports whether another attempt is pointless after an error.
func endsRestore(err error) bool {
	final := []error{errNameTaken, errDeletedByOther, errPauseTooLong, errTooManyProducers, errOvertakesGroups}
	return slices.ContainsFunc(final, func(target error) bool { return errors.Is(err, target) })
}

// topicInUse is what the catalog says of Merge.InUse.
type topicInUse struct {
	exists, deleting bool
	pausedBy         int32
	sources          []fsm.RestoreSource // set if a restore has deleted it
}

func (r *Restorer) readTopicInUse(ctx context.Context, id uint64) (s topicInUse, err error) {
	err = r.cfg.Access.ReadCatalog(ctx, func(c *fsm.Catalog) {
		if t := c.Topics[id]; t != nil {
			s = topicInUse{exists: true, deleting: t.State == fsm.TopicDeleting, sources: t.RestoreSources}
			s.pausedBy = cmp.Or(t.Pause, new(fsm.Pause)).Node
			return
		}
		for _, deleted := range c.FinalEnds() {
			if deleted.Topic == id {
				s.sources = deleted.RestoreSources
			}
		}
	})
	return s, err
}

// takeOver returns when the topic in use is gone, and the plan has all its records.
func (r *Restorer) takeOver(ctx context.Context, p *Plan) error {
	for {
		s, err := r.readTopicInUse(ctx, p.Merge.InUse)
		switch {
		case err != nil:
			return err
		case s.deleting:
			if !watch.Pause(ctx, closePollInterval) {
				return context.Cause(ctx)
			}
		case s.exists:
			if err := r.deleteInUse(ctx, p); err != nil {
				return err
			}
		case !slices.Equal(s.sources, p.Merge.Sources):
			return errDeletedByOther
		default:
			p.Merge.InUse = 0
			return writePlan(r.cfg.DataDir, p)
		}
	}
}

func (r *Restorer) deleteInUse(ctx context.Context, p *Plan) error {
	if err := r.releaseInUse(ctx, p); err != nil { // an earlier attempt may have left its pause
		return err
	}
	r.setStep(p, "checking the backup")
	checked := make(map[uint64]bool)
	if _, err := r.catchUp(ctx, p, checked); err != nil {
		return err
	}
	if err := p.retentionRefusal(); err != nil { // a group may have made its first commit since the plan
		return err
	}

	r.setStep(p, "pausing the topic's producers")
	paused, cancel := context.WithTimeout(ctx, longestPause)
	defer cancel()
	err := r.pauseAndDelete(paused, p, checked)
	if err == nil || ctx.Err() != nil {
		return err
	}

	// The restore may end only if the topic is certain to stay. If this fails, the next attempt ends the pause.
	if unreleased := r.releaseInUse(ctx, p); unreleased != nil || paused.Err() == nil {
		return err
	}
	if s, unknown := r.readTopicInUse(ctx, p.Merge.InUse); unknown != nil || !s.exists || s.deleting {
		return err
	}
	return fmt.Errorf("%w: %w", errPauseTooLong, err)
}

func (r *Restorer) pauseAndDelete(ctx context.Context, p *Plan, checked map[uint64]bool) error {
	id := p.Merge.InUse
	revision, err := r.cfg.InUse.PauseTopic(ctx, id)
	if err != nil {
		return fmt.Errorf("pause the topic's producers: %w", err)
	}
	batches, err := r.lastBatches(ctx, id, revision)
	if err != nil {
		return err
	}
	m, err := r.catchUp(ctx, p, checked)
	if err != nil {
		return err
	}
	if err := writePlan(r.cfg.DataDir, p); err != nil {
		return err
	}

	last := m.spans[len(m.spans)-1].Last
	for key, transaction := range last.UncommittedTxns {
		if key.Topic == id && partlog.Outcome(transaction.Outcome) != partlog.Abort {
			return errors.New("the last restore point has a transaction that has not ended")
		}
	}

	partitions := last.Topics[id].Partitions
	r.log.Info("deleting a topic in order to restore it; the backup has all its records", "topic", p.Topics[0].Name, "offsets", m.summary.Kept)
	return r.cfg.InUse.DeletePaused(ctx, id, fsm.ForRestore{Revision: revision, Partitions: partitions, Sources: p.Merge.Sources, LastBatches: batches})
}

// lastBatches returns the batches that the topic's producers may retry, unless they are too many for the catalog.
func (r *Restorer) lastBatches(ctx context.Context, topic, revision uint64) (fsm.LastBatches, error) {
	batches, err := r.cfg.InUse.LastBatches(ctx, topic, revision)
	if batches.Count() > fsm.MaxLastBatches {
		return nil, errTooManyProducers
	}
	return batches, err
}

// checkProducers refuses a plan whose topic in use has too many producers now, so that they are not paused in vain.
func (r *Restorer) checkProducers(ctx context.Context, p *Plan) error {
	if p.Merge == nil || p.Merge.InUse == 0 {
		return nil
	}
	_, err := r.lastBatches(ctx, p.Merge.InUse, 0)
	return err
}

// catchUp takes a restore point, reads back what the restore needs, and extends the plan to that point. checked has the ids of the
// objects that were read before.
func (r *Restorer) catchUp(ctx context.Context, p *Plan, checked map[uint64]bool) (*merged, error) {
	chain, atPoint, err := r.loadPoint(ctx, p)
	if err != nil {
		return nil, err
	}
	point, err := r.cfg.InUse.TakePoint(ctx, p.Topics[0].Name)
	if err != nil {
		return nil, fmt.Errorf("store the topic's newest records: %w", err)
	}

	extended := *p.Merge
	extended.Sources = p.Merge.withLastPoint(point)
	m, err := extended.load(ctx, r.cfg.Archive, chain, atPoint)
	if err != nil {
		return nil, err
	}
	if err := readBack(ctx, r.cfg.Archive, m.sources, checked); err != nil {
		return nil, err
	}

	p.Merge.Sources = extended.Sources
	p.adoptMerged(m)
	return m, nil
}

// readBack reads and checks the wanted batches of all objects that are not in checked, and adds the objects to it.
func readBack(ctx context.Context, a *archive.Archive, sources []archive.Source, checked map[uint64]bool) error {
	for _, src := range sources {
		unchecked := slices.DeleteFunc(slices.Clone(src.Chain), func(p archive.Point) bool { return checked[p.ID] })
		newFilter := func(o *format.Object) func(uint64) bool {
			needed := src.NeededTopics(o, nil)
			return func(topic uint64) bool { return needed[topic] }
		}
		for _, err := range a.Frames(ctx, unchecked, newFilter) {
			if err != nil {
				return err
			}
		}
	}

	for _, src := range sources {
		for _, p := range src.Chain {
			checked[p.ID] = true
		}
	}
	return nil
}

// removeMembers makes the topic's groups forget their positions, which they would commit over the restored offsets. Until the topic
// is adopted, members that join again get no offsets for it. A group without offsets keeps its members, because they might
// otherwise begin again at the log end.
func (r *Restorer) removeMembers(ctx context.Context, s *format.State) error {
	names := make(map[format.Bytes]bool)
	for at := range s.Offsets {
		names[at.Group] = true
	}
	var groups [][]byte
	for name := range names {
		groups = append(groups, []byte(name))
	}

	ctx, cancel := context.WithTimeout(ctx, maxPause)
	defer cancel()
	if err := r.cfg.InUse.RemoveMembers(ctx, groups); err != nil {
		return fmt.Errorf("let the topic's consumer groups join again: %w", err)
	}
	return nil
}

// releaseInUse ends this node's pause of the topic in use, if there is one.
func (r *Restorer) releaseInUse(ctx context.Context, p *Plan) error {
	if p.Merge == nil || p.Merge.InUse == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, maxPause)
	defer cancel()

	s, err := r.readTopicInUse(ctx, p.Merge.InUse)
	if err != nil || s.deleting || s.pausedBy != r.cfg.Self {
		return err
	}
	return r.cfg.InUse.ResumeTopic(ctx, p.Merge.InUse)
}
