package rebuild

import (
	"lockstep/fsm"
)

// Remains is what this node knows about its broker's log of a partition, for a topic that is to be adopted again.
type Remains struct {
	Served  bool // the log is correct
	Damaged bool // it is quarantined, or needs records that are no longer in the Raft log
	// Intact is the offset below which a damaged log equals the committed one. It is -1 until the log has been read.
	Intact int64
	// Acknowledged is above every offset that this process has acknowledged or shown to a consumer.
	Acknowledged int64
	// EverAcknowledged is what NoteAcknowledged has stored, or nil.
	EverAcknowledged *int64
}

// Remains describes a topic's partitions, by their number.
func (r *Rebuilder) Remains(topic uint64) map[int32]Remains {
	all := make(map[int32]Remains)
	for _, replica := range r.Replicas.OfTopic(topic) {
		tp := replica.TP()
		stored, _ := r.Notes.Quarantines.Get(tp)
		remains := Remains{Intact: -1, EverAcknowledged: stored.Acknowledged}
		if left := r.Fetcher.Salvage(tp); left != nil {
			remains.Intact = left.Intact
		}

		s := replica.Standing()
		remains.Served = s.Serves
		remains.Damaged = s.Quarantined || s.Copying
		remains.Acknowledged = s.Acknowledged
		all[tp.Partition] = remains
	}
	return all
}

// NoteAcknowledged stores how far the only node of a cluster has acknowledged a quarantined partition. After a restart, the
// entries that it never acknowledged would look like the others. earlier is the log end offset at the beginning of this term.
func (r *Rebuilder) NoteAcknowledged(tp fsm.TP, earlier int64) error {
	replica := r.Replicas.Find(tp)
	if replica == nil {
		return nil
	}
	return r.Notes.Quarantines.NoteAcknowledged(tp, max(earlier, replica.Standing().Acknowledged))
}
