package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/replica/repair"
)

// repairLane adapts a lane to package repair. Any goroutine may call its methods.
type repairLane struct{ l *lane }

var (
	_ repair.CopyTarget  = repairLane{}
	_ repair.KeySource   = repairLane{}
	_ repair.ScrubTarget = repairLane{}
)

func (r repairLane) TP() fsm.TP                    { return r.l.tp }
func (r repairLane) Topic() string                 { return r.l.name }
func (r repairLane) Compacted() bool               { return r.l.compacted.Load() }
func (r repairLane) AsCommitted(raw []byte) []byte { return r.l.adopted.asCommitted(r.l.tp.Topic, raw) }
func (r repairLane) ShowCopyError(reason string)   { r.l.setCopyError(reason) }
func (r repairLane) NoteGap() error                { return r.l.noteGap() }
func (r repairLane) NoteLogStart(start int64)      { r.l.noteBrokerStart(start, false) }
func (r repairLane) Quarantine(reason string)      { r.l.startQuarantine(reason) }

// settings returns the topic's settings, nil if the topic was deleted.
func (r repairLane) settings() *fsm.Open { return r.l.a.topics.Opened(r.l.tp.Topic) }

func (r repairLane) AllowGaps(anywhere bool) error {
	if r.l.compacted.Load() && (!anywhere || r.Gaps().Anywhere) {
		return nil
	}
	switch open := r.settings(); {
	case open == nil:
		return ErrClosed
	case anywhere:
		return r.l.a.topics.NoteCompacted(open)
	default:
		return r.l.a.topics.NoteLost(open)
	}
}

func (r repairLane) UsesLogAppendTime() bool {
	return r.l.a.topics.Setting(r.l.tp.Topic, kafkaconfig.TimestampType) == "LogAppendTime"
}

func (r repairLane) ServedEnd() (end int64, serves bool) {
	r.l.mu.Lock()
	defer r.l.mu.Unlock()
	return r.l.progress.acked, r.l.serves()
}

func (r repairLane) View() (v repair.View, acked int64, serves bool) {
	l := r.l
	l.mu.Lock()
	defer l.mu.Unlock()
	return repair.View{Since: l.shown.since, Truncations: len(l.history.truncations)}, l.progress.acked, l.serves() && l.progress.acked >= l.progress.required
}

func (r repairLane) Committed() *fsm.Partition {
	f := r.l.f
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.machine == nil || f.machine.Partitions[r.l.tp] == nil {
		return nil
	}
	p := f.machine.Partitions[r.l.tp]
	return &fsm.Partition{TP: p.TP, NextOffset: p.NextOffset, LogStart: p.LogStart, Hash: p.Hash, LastBatch: p.LastBatch,
		HashPoints: slices.Clone(p.HashPoints), Spans: slices.Clone(p.Spans)}
}

func (r repairLane) Now() repair.Moment { return r.l.f.now() }

func (r repairLane) ReadUpTo(m repair.Moment) bool {
	r.l.f.mu.Lock()
	defer r.l.f.mu.Unlock()
	return r.l.f.hasReadUpTo(m)
}

func (r repairLane) WhyNotServing() string {
	l := r.l
	l.mu.Lock()
	defer l.mu.Unlock()
	switch l.shown.state {
	case StateQuarantined, StateRebuilding, StateRefused, StateCopying, StateClosed:
		return fmt.Sprintf("%s %s", l.shown.state, l.shown.reason)
	}
	return l.quarantine.pending
}

func (r repairLane) Reconnect(reason string) {
	r.l.mu.Lock()
	defer r.l.mu.Unlock()
	r.l.requests.interrupt(fmt.Errorf("%s: %w", reason, errReconnect))
}

// scrubHost adapts the applier to the scrub.
type scrubHost struct{ a *Applier }

func (h scrubHost) Partitions() []repair.ScrubTarget {
	h.a.mu.RLock()
	defer h.a.mu.RUnlock()
	out := make([]repair.ScrubTarget, 0, len(h.a.lanes))
	for _, l := range h.a.lanes {
		out = append(out, repairLane{l})
	}
	return out
}

func (h scrubHost) CheckTopic(ctx context.Context, tp fsm.TP) {
	l := h.a.lane(tp)
	if l == nil {
		return
	}
	before, _, served := repairLane{l}.View()
	b, bound := h.a.topics.Binding(tp.Topic)
	info, err := h.a.cfg.Broker.Topic(ctx, l.name)
	if err != nil && !errors.Is(err, broker.ErrNoTopic) || err == nil && bound && info.UUID == b.UUID {
		return
	}
	if now, _, serves := (repairLane{l}).View(); !served || !serves || now != before {
		return
	}
	h.a.log.Named("scrub").Warn("the broker's topic is not the one that this node created: reconnecting its partitions", "topic", l.name)
	for _, o := range h.a.lanesOf(tp.Topic) {
		repairLane{o}.Reconnect("the broker's topic was deleted or replaced")
	}
}

func (h scrubHost) ForgetDeletedTopics() {
	for _, topic := range h.a.notes.quarantines.Topics() {
		if b, _ := h.a.topics.Binding(topic); !b.Gone {
			continue
		}
		if err := h.a.notes.quarantines.EndTopic(topic); err != nil {
			h.a.log.Warn("cannot delete the quarantines of a deleted topic", "error", err)
			return
		}
	}
}

// lanesOf returns the lanes of a topic, ordered by partition.
func (a *Applier) lanesOf(topic uint64) []*lane {
	a.mu.RLock()
	defer a.mu.RUnlock()
	var out []*lane
	for tp, l := range a.lanes {
		if tp.Topic == topic {
			out = append(out, l)
		}
	}
	slices.SortFunc(out, func(a, b *lane) int { return cmp.Compare(a.tp.Partition, b.tp.Partition) })
	return out
}
