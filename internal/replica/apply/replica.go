package apply

import (
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/watch"
)

// repairLane implements repair.Replica for a lane. Any goroutine may call its methods.
type repairLane struct{ l *lane }

func (r repairLane) TP() fsm.TP                    { return r.l.tp }
func (r repairLane) Topic() string                 { return r.l.name }
func (r repairLane) Compacted() bool               { return r.l.compacted.Load() }
func (r repairLane) AsCommitted(raw []byte) []byte { return r.l.adopted.asCommitted(r.l.tp.Topic, raw) }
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

func (r repairLane) ShowCopyError(reason string) {
	r.l.copied.stalled.Store(&reason)
	watch.Signal(r.l.requests.wake)
}

// ServedEnd does not count a detached lane as served. Such a lane may still be shown as ready, but the broker's log end is unknown until
// the lane has compared it again.
func (r repairLane) ServedEnd() (end int64, serves bool) {
	s := r.l.view()
	return s.progress.acked, s.serves() && s.compared()
}

func (r repairLane) View() (v repair.View, acked int64, serves bool) {
	s := r.l.view()
	v = repair.View{Since: s.condition.since, Truncations: len(s.history.truncations)}
	return v, s.progress.acked, s.serves() && s.progress.acked >= s.progress.required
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
	s := r.l.view()
	switch s.condition.state {
	case replicastate.Quarantined, replicastate.Rebuilding, replicastate.Refused, replicastate.Copying, replicastate.Closed:
		return fmt.Sprintf("%s %s", s.condition.state, s.condition.reason)
	}
	return s.requests.quarantine
}

func (r repairLane) Reconnect(reason string) {
	l := r.l
	l.mu.Lock()
	defer l.mu.Unlock()
	l.requests.interrupt(fmt.Errorf("%s: %w", reason, errReconnect))
}

func (r repairLane) Trust() *repair.ReplicaTrust { return r.l.copied.trust }
func (r repairLane) ShowRebuilding()             { r.l.showRebuilding() }
func (r repairLane) EndQuarantine()              { r.l.endQuarantine() }

func (r repairLane) Standing() repair.Standing {
	s := r.l.view()
	state := s.condition.state
	standing := repair.Standing{Serves: s.serves(), Copying: state == replicastate.Copying, Refused: state == replicastate.Refused,
		Quarantined: state.IsQuarantined(), Rebuilding: state == replicastate.Rebuilding, Closed: state == replicastate.Closed,
		Fault: s.requests.quarantine, Acknowledged: s.progress.everVisible(), LogStart: r.l.start.get().want}
	if standing.Quarantined {
		standing.Fault = s.condition.reason
	}
	return standing
}
