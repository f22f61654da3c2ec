package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"lockstep/internal/backup/format"
	"lockstep/internal/kafkaconfig"
)

// The newest point of a topic that is in use has nothing that the topic lacks. This file finds the last point before the topic
// lost records: by its deletion, by a shorter retention, or by a move of its log start offsets.

// InUse is the topic that has a name now, in the cluster of Selector.DefaultFolder.
type InUse struct {
	Topic uint64 // 0: there is none
	// Adopted means that it may have the records of an earlier topic of its name, as a restored topic does.
	Adopted bool
}

// ErrNothingLost is returned if no point has records that the topic in use has lost.
var ErrNothingLost = errors.New("the backup has no records that the topic has lost")

// retention is what decides how long a topic keeps its records.
type retention struct {
	ms, bytes int64
	policy    string
}

func retentionOf(t *format.Topic, defaults map[string]string) retention {
	value := func(name string) string { return cmp.Or(t.Config[name], defaults[name]) }
	return retention{RetentionLimit(value(kafkaconfig.RetentionMs)), RetentionLimit(value(kafkaconfig.RetentionBytes)), value(kafkaconfig.CleanupPolicy)}
}

// RetentionLimit reads a value of retention.ms or retention.bytes. It returns the highest number if there is no limit.
func RetentionLimit(value string) int64 {
	limit, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
	if err != nil || limit < 0 {
		return math.MaxInt64
	}
	return limit
}

func (r retention) mayKeepLessThan(old retention) bool {
	return r.ms < old.ms || r.bytes < old.bytes || r.policy != old.policy
}

func sumOfStartOffsets(s *format.State, topic uint64) (sum int64) {
	for n := range s.Topics[topic].Partitions {
		sum += s.Partitions[format.TP{Topic: topic, Partition: n}].Start
	}
	return sum
}

// loss is a series of moves of a topic's log start offsets, each within maxDeletionPause of the one before.
type loss struct {
	before  tip // the point that undoes it
	offsets int64
	lastMs  int64
}

// losses tracks when a topic has lost records while it existed.
type losses struct {
	starts          int64 // the highest sum of its log start offsets so far
	beforeShortened tip   // the last point before its retention was shortened, until that has had an effect
	all             []loss
}

// note takes an observation, and the topic's last restorable point before it.
func (l *losses) note(previous, s observation, last tip) {
	if s.id == previous.id && s.retention.mayKeepLessThan(previous.retention) && l.beforeShortened.generation == nil {
		l.beforeShortened = last
	} else if s.id == previous.id && previous.retention.mayKeepLessThan(s.retention) && s.starts <= l.starts {
		l.beforeShortened = tip{}
	}
	removed := s.starts - l.starts
	l.starts = max(l.starts, s.starts)
	if removed <= 0 || last.generation == nil {
		return
	}

	if l.beforeShortened.generation != nil {
		l.all = append(l.all, loss{before: l.beforeShortened})
		l.beforeShortened = tip{}
	} else if len(l.all) == 0 || s.TimeMs-l.all[len(l.all)-1].lastMs > maxDeletionPause.Milliseconds() {
		l.all = append(l.all, loss{before: last})
	}
	l.all[len(l.all)-1].offsets += removed
	l.all[len(l.all)-1].lastMs = s.TimeMs
}

// beforeLoss returns the last point before the topic in use lost records, and the topic that had the name then. It does not choose
// between several such points.
func (h *History) beforeLoss(name string, inUse InUse) (point tip, topic uint64, _ error) {
	var options []string
	for _, l := range h.Incarnations {
		if l.Topic < inUse.Topic && l.Points > 0 && !inUse.Adopted {
			point = l.lastPoint
			topic = l.Topic
			options = append(options, fmt.Sprintf("--at %s for the deleted topic that began at %s", FormatTime(l.Last), FormatTime(l.First)))
		}
		if l.Topic != inUse.Topic {
			continue
		}

		// Ordinary retention causes many small losses, so a mistake is likely to be among the largest.
		for _, lost := range slices.SortedStableFunc(slices.Values(l.losses.all), func(a, b loss) int { return cmp.Compare(b.offsets, a.offsets) }) {
			point = lost.before
			topic = l.Topic
			options = append(options, fmt.Sprintf("--at %s for the %d offsets that were removed next, and all later ones", FormatTime(point.Time()), lost.offsets))
		}
	}

	switch {
	case len(options) > 1:
		return point, 0, fmt.Errorf("topic %s has lost records more than once: pass %s", name, joinFirst(options, ", or "))
	case len(options) == 1:
		return point, topic, nil
	case h.damage != nil:
		return point, 0, fmt.Errorf("%w; %s", h.damage, damageAdvice)
	}
	return point, 0, ErrNothingLost
}

// EarlierTopics returns the restorable topics that had a topic's name before it.
func (a *Archive) EarlierTopics(ctx context.Context, c *Choice, topic uint64) ([]*Incarnation, error) {
	h, err := a.History(ctx, c.generations, c.State.Topics[topic].Name, c.Chain[len(c.Chain)-1].Time(), true)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(h.Incarnations, func(l *Incarnation) bool { return l.Topic == topic || l.Points == 0 }), nil
}
