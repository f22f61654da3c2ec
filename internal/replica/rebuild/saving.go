package rebuild

import (
	"context"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/saved"
)

// TopicToSearch describes a topic for the search for records that no other broker has. It returns false if the topic has been
// deleted.
func (r *Rebuilder) TopicToSearch(id uint64) (saved.Topic, bool) {
	open := r.Topics.Opened(id)
	if open == nil {
		return saved.Topic{}, false
	}

	return saved.Topic{ID: id, Name: open.Name, Broker: r.Searched, ReadPeer: r.ReadPeer, OnlyHere: r.OnlyHere,
		IsReplica: r.Topics.IsBound,
		IsCopy:    func(info broker.TopicInfo) bool { return r.Topics.IsCopy(id, info.UUID) },
		Partition: func(n int32) (saved.Partition, bool) {
			return r.partitionToSearch(fsm.TP{Topic: id, Partition: n})
		},
		Deleted: func(topic uint64) bool {
			b, _ := r.Topics.Binding(topic)
			return b.Gone
		},
	}, true
}

func (r *Rebuilder) partitionToSearch(tp fsm.TP) (p saved.Partition, inCluster bool) {
	open := r.Topics.Opened(tp.Topic)
	if open == nil || tp.Partition >= open.Total {
		return p, false
	}
	p.AdoptedEnd = open.AdoptedEnd(tp.Partition)
	p.Lost = r.Replicas.Gaps(tp).Lost

	replica := r.Replicas.Find(tp)
	if replica == nil {
		return p, true
	}
	if end, serves := replica.ServedEnd(); serves {
		p.Served = end
	}
	if committed := replica.Committed(); committed != nil {
		p.End = committed.NextOffset
	}
	return p, true
}

// beginSearch returns nil if the rebuild saves nothing.
func (r *Rebuilder) beginSearch(topic uint64, o Options) *saved.Search {
	if o.Discard {
		return nil
	}

	if search := o.Unfinished.Take(); search != nil {
		return search
	}

	t, exists := r.TopicToSearch(topic)
	switch {
	case !exists:
		return nil
	case o.Requested:
		return r.Saved.Search(t, saved.SaveAll)
	default:
		return r.Saved.Search(t, saved.SaveFew)
	}
}

// searchUnlocked does the long part of a search. The topic's name is not locked, so its other partitions are served meanwhile.
func (r *Rebuilder) searchUnlocked(ctx context.Context, topic uint64, search *saved.Search, o Options) error {
	held, err := r.holdToRebuild(ctx, topic, o.Force)
	if err != nil {
		return err
	}
	held.Release()

	search.Progress = o.Searched
	return search.Read(ctx)
}

// finishSearch reads the rest of a topic and commits the saved records. Another program may write to the broker at any time, and a
// record that arrived after the last read would be deleted unsaved. The broker is therefore made to refuse writes before the last
// read.
func finishSearch(ctx context.Context, search *saved.Search, held *topics.Locked) error {
	if err := search.Read(ctx); err != nil {
		return err
	}
	held.Absent = search.Absent()
	if held.Absent {
		return search.Commit()
	}

	if err := held.RefuseWrites(ctx); err != nil {
		return err
	}
	if err := search.Read(ctx); err != nil {
		return err
	}
	return search.Commit()
}
