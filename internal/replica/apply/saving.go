package apply

import (
	"context"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/saved"
)

// saving is where a rebuild saves the records that no other broker has.
type saving struct {
	store  *saved.Store // nil: not set up
	broker saved.Broker
}

// SaveTo makes rebuilds save the records that no other broker has. It is called at most once, before Open.
func (a *Applier) SaveTo(store *saved.Store, b saved.Broker) { a.saving = saving{store, b} }

// TopicToSearch describes a topic for the search for records that no other broker has. It returns false if the topic has been
// deleted. Any goroutine may call it after SaveTo, CopyFrom and Open.
func (a *Applier) TopicToSearch(id uint64) (saved.Topic, bool) {
	open := a.topics.Opened(id)
	if open == nil {
		return saved.Topic{}, false
	}

	return saved.Topic{ID: id, Name: open.Name, Broker: a.saving.broker, ReadPeer: a.fetcher.ReadComplete, OnlyHere: a.OnlyHere,
		IsReplica: a.topics.IsBound,
		IsCopy:    func(info broker.TopicInfo) bool { return a.topics.IsCopy(id, info.UUID) },
		Partition: func(n int32) (saved.Partition, bool) {
			return a.partitionToSearch(fsm.TP{Topic: id, Partition: n})
		},
		Deleted: func(topic uint64) bool {
			b, _ := a.topics.Binding(topic)
			return b.Gone
		},
	}, true
}

func (a *Applier) partitionToSearch(tp fsm.TP) (p saved.Partition, inCluster bool) {
	open := a.topics.Opened(tp.Topic)
	if open == nil || tp.Partition >= open.Total {
		return p, false
	}
	p.AdoptedEnd, p.Lost = open.AdoptedEnd(tp.Partition), a.lost.get().Of(tp)

	if end, serves := a.Served(tp); serves {
		p.Served = end
	}
	if l := a.lane(tp); l != nil {
		if committed := (repairLane{l}).Committed(); committed != nil {
			p.End = committed.NextOffset
		}
	}
	return p, true
}

// beginSearch returns nil if the rebuild saves nothing.
func (a *Applier) beginSearch(topic uint64, o RebuildOptions) *saved.Search {
	if a.saving.store == nil || o.Discard {
		return nil
	}

	if search := o.Unfinished.Take(); search != nil {
		return search
	}

	t, exists := a.TopicToSearch(topic)
	switch {
	case !exists:
		return nil
	case o.Requested:
		return a.saving.store.Search(t, saved.SaveAll)
	default:
		return a.saving.store.Search(t, saved.SaveFew)
	}
}

// searchUnlocked does the long part of a search. The topic's name is not locked, so its other partitions are served meanwhile.
func (a *Applier) searchUnlocked(ctx context.Context, topic uint64, search *saved.Search, o RebuildOptions) error {
	held, err := a.holdToRebuild(ctx, topic, o.Force)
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
