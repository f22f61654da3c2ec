package readopt

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/watch"
)

// examinedEvery is how often a request asks whether the applier has read the quarantined logs.
const examinedEvery = 100 * time.Millisecond

// partition compares the broker's log of a partition with the committed one.
type partition struct {
	tp        fsm.TP
	committed *fsm.Partition // a copy
	hasGap    bool           // the committed log may have a gap, written or reserved, in which consumers have their positions

	end          int64 // of the broker's log
	intact       int64 // the broker has the committed log below this offset
	acknowledged int64 // no client has been told of a record from this offset on
}

// Loss is a range of offsets whose records may have been acknowledged, and are not known to be on the broker.
type Loss struct {
	Partition int32 `json:"partition"`
	From      int64 `json:"from"`
	To        int64 `json:"to"` // exclusive
}

func (l Loss) String() string {
	return fmt.Sprintf("offsets %d-%d of partition %d", l.From, l.To-1, l.Partition)
}

// loss returns the offsets that need the operator's word. Retention has already given up those below the log start offset.
func (p partition) loss() (l Loss, lost bool) {
	l = Loss{Partition: p.tp.Partition, From: max(p.intact, p.committed.LogStart), To: p.acknowledged}
	return l, l.From < l.To
}

// needsGap reports whether new records would otherwise get offsets that clients have seen.
func (p partition) needsGap() bool {
	if p.hasGap {
		return p.end < p.committed.FirstNewOffset()
	}
	return p.end < p.acknowledged
}

func lossesOf(partitions []partition) (all []Loss) {
	for _, p := range partitions {
		if l, lost := p.loss(); lost {
			all = append(all, l)
		}
	}
	return all
}

// shownLosses bounds the partitions that an error names.
const shownLosses = 10

func refuseLosses(topic string, losses []Loss) error {
	var named []string
	for _, l := range losses[:min(len(losses), shownLosses)] {
		named = append(named, l.String())
	}
	if len(losses) > shownLosses {
		named = append(named, fmt.Sprintf("offsets of %d more partitions", len(losses)-shownLosses))
	}
	return fmt.Errorf("records that may have been acknowledged are missing or different on the broker: %s%s"+
		"if the broker is catching up, wait; if it was started without its files, restart it with them; otherwise see what the backup has (lockstep backup list), "+
		"or give the records up with %s",
		strings.Join(named, ", "), advice.Next, advice.RebuildCommand(topic, "--accept-loss"))
}

func anyDamaged(all map[int32]rebuild.Remains) bool {
	for _, r := range all {
		if r.Damaged {
			return true
		}
	}
	return false
}

// noteServed remembers the partitions whose logs are correct. The release quarantines them, and they need not be read again.
func (j *job) noteServed() {
	j.served = make(map[int32]bool)
	for n, r := range j.Replicas.Remains(j.old.ID) {
		j.served[n] = r.Served
	}
}

// awaitPartitions waits until it is known how much of each log is intact.
func (j *job) awaitPartitions(ctx context.Context, content *foreigntopics.Content) ([]partition, error) {
	for {
		if now := j.Node.TopicNamed(j.old.Name); now == nil || now.ID != j.old.ID {
			return nil, errors.New("it was deleted meanwhile")
		}
		if all, known := j.partitions(content); known {
			return all, nil
		}
		if !watch.Pause(ctx, examinedEvery) {
			return nil, context.Cause(ctx)
		}
	}
}

func (j *job) partitions(content *foreigntopics.Content) (all []partition, known bool) {
	remains := j.Replicas.Remains(j.old.ID)
	released := j.served != nil
	for i := range j.old.Groups {
		n := int32(i)
		r, open := remains[n]
		p, leads := j.committed(n, r)
		if !open || !leads {
			return nil, false
		}
		if i < len(content.Partitions) {
			p.end = content.Partitions[i].End
		}

		switch {
		case !r.Damaged && !released: // the log still grows, and has what the broker has confirmed
			p.intact = r.Acknowledged
		case j.served[n]:
			p.intact = min(r.Acknowledged, p.end)
		case p.end == 0: // the broker may not even have the partition
		case r.Intact < 0:
			return nil, false
		default:
			p.intact = min(r.Intact, p.end)
		}
		all = append(all, p)
	}
	return all, true
}

// committed returns what a partition's Raft group knows.
func (j *job) committed(n int32, r rebuild.Remains) (p partition, leads bool) {
	p.tp = fsm.TP{Topic: j.old.ID, Partition: n}
	group := j.Node.Group(j.old.Groups[n])
	term := group.Leading.Get()
	if term == nil {
		return p, false
	}

	// Any offset from before this term may have been acknowledged, unless no other node can have served the partition since the
	// quarantine began. The catalog also lists former members.
	earlier := term.Required[p.tp]
	if _, nodes := j.Node.CatalogNodes(); r.EverAcknowledged != nil && len(nodes) == 1 {
		earlier = *r.EverAcknowledged
	}

	group.Read(func(g *fsm.Group) {
		p.committed = g.OnlyPartition(p.tp).Partitions[p.tp]
		if p.committed == nil {
			return
		}
		open := g.Topics[j.old.ID]
		p.hasGap = open.HasGap
		p.acknowledged = min(max(earlier, open.AdoptedEnd(n), r.Acknowledged), p.committed.NextOffset)
	})
	return p, p.committed != nil
}

// raiseStart keeps deleted records hidden that the broker has not deleted yet.
func raiseStart(log *fsm.AdoptedPartition, committed int64) {
	log.Start = min(max(log.Start, committed), log.End)
	log.HashPoints = slices.DeleteFunc(slices.Clone(log.HashPoints), func(h partlog.HashPoint) bool { return h.Offset < log.Start })
}
