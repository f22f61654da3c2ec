package standalone

import (
	"context"
	"encoding/json"
	"math"
	"strings"
	"time"

	"lockstep/fsm"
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

	rates   map[uint64]float64 // Topic.Rate, by the catalog's id
	ratesAt time.Time
}

func loadLogNotes(cluster Cluster, rows map[string][]byte) logNotes {
	l := logNotes{reserved: make(map[string][]int64), earlier: make(map[string][]byte)}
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

// read returns the partitions' reservations, and computes the rates again if they are old.
func (l *logNotes) read(node Node) map[fsm.TP]int64 {
	ratesDue := time.Since(l.ratesAt) >= ratesEvery
	reserved := make(map[fsm.TP]int64)
	growth := make(map[fsm.TP][]fsm.Growth)
	node.ReadGroups(func(g *fsm.Group) {
		for tp, p := range g.Partitions {
			if p.ReservedEnd > 0 {
				reserved[tp] = p.ReservedEnd
			}
			if ratesDue {
				growth[tp] = p.Growth(g.ClockMs)
			}
		}
	})
	if !ratesDue {
		return reserved
	}

	l.rates = make(map[uint64]float64)
	l.ratesAt = time.Now()
	for tp, samples := range growth {
		if rate := offsetgap.PeakRate(samples); rate > offsetgap.SlowRate {
			l.rates[tp.Topic] = max(l.rates[tp.Topic], math.Exp2(math.Ceil(math.Log2(rate))))
		}
	}
	return reserved
}

// reservedEnds returns Topic.Reserved. The catalog has the reservations of an adopted topic before its partitions are open.
func (l *logNotes) reservedEnds(t *fsm.CatalogTopic, uuid string, open map[fsm.TP]int64) (ends []int64) {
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
	for n := range t.Groups {
		raise(n, open[fsm.TP{Topic: t.ID, Partition: int32(n)}])
	}
	if t.Adopted != nil {
		for n, p := range t.Adopted.Partitions {
			raise(n, p.ReservedEnd)
		}
	}
	return ends
}
