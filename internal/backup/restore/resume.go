package restore

import (
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/backup/format"
	"lockstep/internal/sys/words"
)

// maxListedTopics is how many topics an error or warning lists.
const maxListedTopics = 20

// adoptedTopic is a topic that the cluster imported from one broker's log, as it does with restored topics.
type adoptedTopic struct {
	id             uint64
	logs           *fsm.Adopted
	knownAs        fsm.KnownAs
	hasFullReplica func(fsm.TP) bool
}

// restoredFrom reports whether the topic's logs match a restore of state s. The catalog does not record where a topic came from.
func (t adoptedTopic) restoredFrom(s *format.State, id uint64, skip int64) bool {
	was := s.Topics[id]
	if t.knownAs.ID != [16]byte{} || !slices.Equal(t.knownAs.Epochs, was.Epochs) || len(t.logs.Partitions) != int(was.Partitions) {
		return false
	}
	for n, log := range t.logs.Partitions {
		flat := t.logs.Transactions || log.Start == log.End
		if !flat || log.End != s.Partitions[format.TP{Topic: id, Partition: int32(n)}].End+skip {
			return false
		}
	}
	return true
}

func (t adoptedTopic) lost() bool {
	for n := range t.logs.Partitions {
		if !t.hasFullReplica(fsm.TP{Topic: t.id, Partition: int32(n)}) {
			return true
		}
	}
	return false
}

// skipRestored lets --all resume after the restoring node was lost. It adds finished topics to p.Kept, and returns the others.
func (p *Plan) skipRestored(s *format.State, ids []uint64, adopted map[string]adoptedTopic) (others []uint64, err error) {
	var lost, foreign []string
	for _, id := range ids {
		name := s.Topics[id].Name
		switch t, exists := adopted[name]; {
		case !exists:
			others = append(others, id)
		case !t.restoredFrom(s, id, p.Request.SkipOffsets):
			foreign = append(foreign, name)
		case t.lost():
			lost = append(lost, name)
		default:
			p.Kept = append(p.Kept, name)
		}
	}
	switch {
	case len(lost) > 0:
		return nil, fmt.Errorf("these topics were restored before, but no running broker is known to have all of them: %s; "+
			"wait if the broker that had them returns, which lockstep status shows; otherwise delete them, and restore again", joinFirst(lost))
	case len(foreign) > 0:
		return nil, fmt.Errorf("--all needs a cluster without topics, except for those restored from this point, and these were not: %s; "+
			"to continue a restore, pass its --at and --skip-offsets; otherwise delete them, or restore the others "+
			"with --topic", joinFirst(foreign))
	case len(p.Kept) > 0:
		p.Warnings = append(p.Warnings, "these topics were restored before, and stay as they are: "+joinFirst(p.Kept))
	}
	return others, nil
}

func joinFirst(names []string) string { return words.List(names, maxListedTopics) }
