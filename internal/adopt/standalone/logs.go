package standalone

import (
	"context"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/changes"
	"lockstep/internal/replica/offsetgap"
)

// A new cluster on this broker must not use an offset that a consumer has read elsewhere. The State therefore says until when the
// broker had all records, how fast the logs grew, and which offsets were reserved.

const (
	// completeEvery is how often Cluster.Complete advances. A new cluster's gaps may cover this much more time than was lost.
	completeEvery = 10 * time.Minute
	// quorumWithin is how long the node waits to learn that it is in contact with a majority.
	quorumWithin = time.Second
	// ratesEvery is how often the rates are computed.
	ratesEvery = time.Minute
)

// Completeness says whether a broker has all records that consumers may have read.
type Completeness struct {
	// Certain is set if it was the cluster's only broker, and lacked nothing. Such a cluster serves only what its broker has.
	Certain bool `json:"certain,omitempty"`
	// At is the last time at which the broker is known to have lacked nothing.
	At time.Time `json:"at,omitzero"`
	// HasRates says that Topic.Rate was measured. Release 1.5.0 noted no rates.
	HasRates bool `json:"has_rates,omitempty"`
}

// CompletenessOf returns what the cluster that had the topic knew about the broker.
func (s State) CompletenessOf(t Topic) Completeness {
	if t.Earlier != nil {
		return *t.Earlier
	}
	c := Completeness{Certain: s.brokers() == 1 && s.Incomplete == "", At: s.Complete, HasRates: !s.Complete.IsZero()}
	switch {
	case !s.Complete.IsZero(), s.Written.IsZero():
	case s.Incomplete == "":
		c.At = s.Written
	default: // the node went on writing its state while the broker was behind
		c.At = s.Written.Add(-offsetgap.UnknownLoss)
	}
	return c
}

func (c Cluster) brokers() (n int) {
	for _, m := range c.Members {
		if !m.Witness {
			n++
		}
	}
	return n
}

// completeAt returns Cluster.Complete. A node that is cut off does not know what its broker lacks.
func (k *Keeper) completeAt(ctx context.Context, now Cluster) time.Time {
	noted := k.copy.state.cluster.Complete
	if now.brokers() <= 1 {
		return time.Time{}
	}
	if now.Incomplete != "" || time.Since(noted).Abs() < completeEvery {
		return noted
	}

	ctx, cancel := context.WithTimeout(ctx, quorumWithin)
	defer cancel()
	if k.node.CatalogCurrent(ctx) != nil {
		return noted
	}
	return time.Now().UTC().Truncate(time.Second)
}

// logNotes are the source of what the topics' records say about their logs.
type logNotes struct {
	// reserved is Topic.Reserved as it was loaded, by Topic.UUID. A node that is still replaying its Raft logs knows less.
	reserved map[string][]int64
	// earlier has the loaded records of the topics that this cluster has not had since, with Topic.Earlier set.
	earlier map[string][]byte

	open map[uint32]*reservations // by Raft group

	rates   map[uint64]float64 // Topic.Rate, by the catalog's id
	ratesAt time.Time
}

func loadLogNotes(cluster Cluster, rows map[string][]byte) logNotes {
	l := logNotes{reserved: make(map[string][]int64), earlier: make(map[string][]byte), open: make(map[uint32]*reservations)}
	for key, value := range rows {
		var t Topic
		if !strings.HasPrefix(key, topicPrefix) || json.Unmarshal(value, &t) != nil {
			continue
		}
		if t.UUID != noUUID {
			l.reserved[t.UUID] = t.Reserved
		}
		t.Earlier = new(State{Cluster: cluster}.CompletenessOf(t))
		l.earlier[key] = encode(t)
	}
	return l
}

// noUUID is the Topic.UUID of every topic on a broker without topic ids.
var noUUID = strings.Repeat("0", 32)

// update returns the topics whose reservations or rates have changed.
func (l *logNotes) update(node Node) (changed []uint64) {
	node.ReadGroups(func(g *fsm.Group) {
		if l.open[g.ID] == nil {
			l.open[g.ID] = &reservations{ends: make(map[fsm.TP]int64)}
		}
		changed = append(changed, l.open[g.ID].update(g)...)
	})
	if time.Since(l.ratesAt) < ratesEvery {
		return changed
	}

	before := l.rates
	l.rates = peakRates(node)
	l.ratesAt = time.Now()
	for _, topic := range slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(l.rates)) {
		if before[topic] != l.rates[topic] {
			changed = append(changed, topic)
		}
	}
	return changed
}

// reservations has the fsm.Partition.ReservedEnd of those partitions of a Raft group that have one.
type reservations struct {
	seen changes.Cursor
	ends map[fsm.TP]int64
}

// update returns the topics whose reservations have changed.
func (r *reservations) update(g *fsm.Group) (changed []uint64) {
	partitions, complete := g.ChangedPartitions(&r.seen)
	if !complete {
		partitions = slices.AppendSeq(slices.Collect(maps.Keys(r.ends)), maps.Keys(g.Partitions))
	}
	for _, tp := range partitions {
		var end int64
		if p := g.Partitions[tp]; p != nil {
			end = p.ReservedEnd
		}
		if end == r.ends[tp] {
			continue
		}

		changed = append(changed, tp.Topic)
		r.ends[tp] = end
		if end == 0 {
			delete(r.ends, tp)
		}
	}
	return changed
}

// peakRates visits every partition, because a rate also changes as time passes.
func peakRates(node Node) map[uint64]float64 {
	growth := make(map[fsm.TP][]fsm.Growth)
	node.ReadGroups(func(g *fsm.Group) {
		for tp, p := range g.Partitions {
			if samples := p.Growth(g.ClockMs); len(samples) > 0 {
				growth[tp] = samples
			}
		}
	})

	rates := make(map[uint64]float64)
	for tp, samples := range growth {
		if rate := offsetgap.PeakRate(samples); rate > offsetgap.SlowRate {
			rates[tp.Topic] = max(rates[tp.Topic], math.Exp2(math.Ceil(math.Log2(rate))))
		}
	}
	return rates
}

// reservedEnds returns Topic.Reserved. The catalog has the reservations of an adopted topic before its partitions are open.
func (l *logNotes) reservedEnds(t *fsm.CatalogTopic, uuid string) (ends []int64) {
	raise := func(partition int, end int64) {
		if end <= 0 {
			return
		}
		for len(ends) <= partition {
			ends = append(ends, 0)
		}
		ends[partition] = max(ends[partition], end)
	}

	for n, end := range l.reserved[uuid] {
		raise(n, end)
	}
	for n, group := range t.Groups {
		if open := l.open[group]; open != nil {
			raise(n, open.ends[fsm.TP{Topic: t.ID, Partition: int32(n)}])
		}
	}
	if t.Adopted != nil {
		for n, p := range t.Adopted.Partitions {
			raise(n, p.ReservedEnd)
		}
	}
	return ends
}
