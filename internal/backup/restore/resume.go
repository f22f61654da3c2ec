package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/backup/format"
	"lockstep/internal/sys/words"
)

// maxListedTopics is how many topics an error or warning lists.
const maxListedTopics = 20

// adoptedTopic is a topic that entered the cluster from one broker's log, either by a migration or by a restore.
type adoptedTopic struct {
	id             uint64
	point          string // see fsm.CatalogTopic.RestoredFrom
	logs           *fsm.Adopted
	clientView     fsm.KnownAs // the topic id and leader epochs that clients had before the adoption
	hasFullReplica func(fsm.TP) bool
}

// restoredFrom reports whether the topic was restored from the plan's point, whose state is s. Below fsm.FinalEndsLevel the catalog
// did not record the point, so this then compares the topic's leader epochs and log end offsets with those of such a restore.
func (t adoptedTopic) restoredFrom(p *Plan, s *format.State, id uint64) bool {
	if t.point != "" {
		return t.point == p.Point
	}

	backedUp := s.Topics[id]
	if t.clientView.ID != [16]byte{} || !slices.Equal(t.clientView.Epochs, backedUp.Epochs) || len(t.logs.Partitions) != int(backedUp.Partitions) {
		return false
	}
	for n, log := range t.logs.Partitions {
		looksRestored := t.logs.Transactions || log.Start == log.End // adoption sets Transactions for any batch that a restore wrote
		if !looksRestored || log.End != s.Partitions[format.TP{Topic: id, Partition: int32(n)}].End+p.Request.requestedGap() {
			return false
		}
	}
	return true
}

func (t adoptedTopic) lacksFullReplica() bool {
	for n := range t.logs.Partitions {
		if !t.hasFullReplica(fsm.TP{Topic: t.id, Partition: int32(n)}) {
			return true
		}
	}
	return false
}

// skipRestored lets --all resume after the restoring node was lost. It adds finished topics to p.KeptTopics, and returns the others.
func (p *Plan) skipRestored(s *format.State, ids []uint64, adopted map[string]adoptedTopic) (others []uint64, err error) {
	var incomplete, unrelated []string
	for _, id := range ids {
		name := s.Topics[id].Name
		switch t, exists := adopted[name]; {
		case !exists:
			others = append(others, id)
		case !t.restoredFrom(p, s, id):
			unrelated = append(unrelated, name)
		case t.lacksFullReplica():
			incomplete = append(incomplete, name)
		default:
			p.KeptTopics = append(p.KeptTopics, name)
		}
	}
	switch {
	case len(incomplete) > 0:
		return nil, &incompleteError{incomplete}
	case len(unrelated) > 0:
		return nil, fmt.Errorf("--all needs a cluster without topics, but these topics exist and were not restored from this restore point: %s; "+
			"to continue an earlier restore, pass the same options; otherwise name the topics to restore, which keeps "+
			"the records that they have now", joinFirst(unrelated))
	case len(p.KeptTopics) > 0:
		p.Warnings = append(p.Warnings, "these topics were restored before, and stay as they are: "+joinFirst(p.KeptTopics))
	}
	return others, nil
}

// incompleteError names restored topics whose records no running broker has.
type incompleteError struct{ names []string }

func (e *incompleteError) Error() string {
	return fmt.Sprintf("these topics were restored before, but no running broker is known to have all of their records: %s; "+
		"see lockstep status, and wait if the broker that had the records will return", joinFirst(e.names))
}

// withDeletionAdvice adds the other way out to an incompleteError, if it can count what that would cost.
func (r *Restorer) withDeletionAdvice(ctx context.Context, err error, adopted map[string]adoptedTopic) error {
	incomplete, ok := errors.AsType[*incompleteError](err)
	if !ok {
		return err
	}
	ends, unknown := r.cfg.InUse.LogEnds(ctx)
	if unknown != nil {
		return err
	}

	var written int64
	for _, name := range incomplete.names {
		for n, log := range adopted[name].logs.Partitions {
			written += max(0, ends[fsm.TP{Topic: adopted[name].id, Partition: int32(n)}]-max(log.End, log.ReservedEnd))
		}
	}
	return fmt.Errorf("%w; otherwise delete these topics, and restore again, which loses the %d offsets that were written to them since", err, written)
}

func joinFirst(names []string) string { return words.List(names, maxListedTopics) }
