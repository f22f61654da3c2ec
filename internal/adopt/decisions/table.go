package decisions

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
)

// Topic is the compacted topic that has the Table, beside the rows of package standalone.
const Topic = broker.ScratchTopic + "-state"

// ClusterKey is the key of package standalone's row about the cluster, which has a Stamp.
const ClusterKey = "cluster"

const (
	keyPrefix      = "commit/"
	clockKey       = keyPrefix + "clock"
	producerPrefix = keyPrefix + "producer/" // followed by the producer id
	offsetPrefix   = keyPrefix + "offset/"   // followed by topic/partition/group
)

// Stamp says that the node which wrote the cluster's row keeps the stored offsets current. A node may return to release 1.5.0 during
// an upgrade. That release goes on copying offsets to the broker's coordinator, and writes the row without a Stamp.
type Stamp struct {
	KeepsDecisions bool `json:"keeps_decisions,omitempty"`
}

// outdatedIn returns a function that reports whether a row may be older than the offsets of the broker's coordinator.
func outdatedIn(rows map[string][]byte) func(key string) bool {
	var stamp Stamp
	unstamped := json.Unmarshal(rows[ClusterKey], &stamp) == nil && !stamp.KeepsDecisions
	return func(key string) bool { return unstamped && (key == clockKey || strings.HasPrefix(key, offsetPrefix)) }
}

// Table is the stored decisions and offsets. The zero value has none.
type Table struct {
	producers map[int64]*producer // by the producer id on the broker
	offsets   map[offsetKey]*offset
	clock     clock
}

// producer has the committed transactions of one broker producer (partlog.Writer). They share a row, so that a broker that is
// thousands of transactions behind needs no more rows than one that is current.
type producer struct {
	Cluster   fsm.TopicSeed `json:"cluster"`
	Committed turns         `json:"committed"`
	// Unlisted are the committed turns that are known only from a marker. Their partitions and groups are missing below.
	Unlisted turns    `json:"unlisted,omitempty"`
	ID       string   `json:"transactional_id,omitempty"`
	Groups   []string `json:"groups,omitempty"` // sorted
	// Topics has the partitions in which the broker may still lack a commit marker, by topic name.
	Topics map[string]*topicMarkers `json:"topics,omitempty"`

	changed time.Time
}

type topicMarkers struct {
	ID         uint64           `json:"id"` // in the catalog
	Partitions map[int32]marker `json:"partitions"`
}

// marker stands for the producer's newest committed transaction that has added a partition.
type marker struct {
	Turn   int16  `json:"turn"`
	Number uint64 `json:"number"`

	end int64 // the broker has the marker when its log reaches this offset; 0: unknown
}

type offsetKey struct {
	group     string
	topic     string
	partition int32
}

// offset is a group's committed offset in a partition.
type offset struct {
	Offset   int64  `json:"offset"`
	Metadata []byte `json:"metadata,omitempty"`
	// UUID is the id of the broker's topic. It is empty if the broker did not have the topic yet.
	UUID []byte `json:"uuid,omitempty"`

	decided   int64 // what the last transaction has committed
	decidedAt time.Time
}

// clock says that the broker has the offsets of all transactions that a cluster committed before a time of its replicated clock.
type clock struct {
	Cluster fsm.TopicSeed `json:"cluster"`
	Ms      int64         `json:"ms"`
}

// turns is a set of turns, with one bit for each. It is never modified.
type turns []byte

func (t turns) has(turn int16) bool {
	return turn >= 0 && int(turn/8) < len(t) && t[turn/8]&(1<<(turn%8)) != 0
}

func (t turns) with(turn int16) turns {
	one := make(turns, turn/8+1)
	one[turn/8] = 1 << (turn % 8)
	return t.union(one)
}

func (t turns) union(other turns) turns {
	all := make(turns, max(len(t), len(other)))
	copy(all, t)
	for i, bits := range other {
		all[i] |= bits
	}
	return all
}

// merge adds the transactions of another row of the same producer.
func (p *producer) merge(other *producer) {
	p.Cluster = other.Cluster
	p.Committed = p.Committed.union(other.Committed)
	p.Unlisted = p.Unlisted.union(other.Unlisted)
	p.ID = cmp.Or(p.ID, other.ID)
	p.Groups = slices.Compact(slices.Sorted(slices.Values(append(p.Groups, other.Groups...))))
	p.changed = time.Now()

	for name, topic := range other.Topics {
		for partition, m := range topic.Partitions {
			p.await(name, fsm.TP{Topic: topic.ID, Partition: partition}, m)
		}
	}
}

// await notes that a partition is to get a marker, unless it is to get a later one.
func (p *producer) await(name string, tp fsm.TP, m marker) {
	if p.Topics == nil {
		p.Topics = make(map[string]*topicMarkers)
	}
	topic := p.Topics[name]
	if topic == nil || topic.ID < tp.Topic {
		topic = &topicMarkers{ID: tp.Topic, Partitions: make(map[int32]marker)}
		p.Topics[name] = topic
	}

	if earlier, has := topic.Partitions[tp.Partition]; topic.ID == tp.Topic && (!has || earlier.Turn < m.Turn) {
		topic.Partitions[tp.Partition] = m
	}
}

// IsCommitted reports whether the table has the decision to commit a transaction.
func (t Table) IsCommitted(w partlog.Writer) bool {
	p := t.producers[w.Producer]
	return p != nil && p.Committed.has(w.Turn)
}

func newTable() Table {
	return Table{producers: make(map[int64]*producer), offsets: make(map[offsetKey]*offset)}
}

// Decode reads a Table from all rows of its topic. If rows are damaged, it returns the others, and the key of a damaged one.
func Decode(rows map[string][]byte) (t Table, damagedKey string, err error) {
	t = newTable()
	isOutdated := outdatedIn(rows)
	for key, value := range rows {
		if isOutdated(key) {
			continue
		}
		if failed := t.decodeRow(key, value); failed != nil {
			damagedKey = key
			err = failed
		}
	}
	return t, damagedKey, err
}

func (t *Table) decodeRow(key string, value []byte) error {
	if id, isProducer := strings.CutPrefix(key, producerPrefix); isProducer {
		return t.decodeProducer(id, value)
	}
	if place, isOffset := strings.CutPrefix(key, offsetPrefix); isOffset {
		return t.decodeOffset(place, value)
	}
	if key == clockKey {
		return json.Unmarshal(value, &t.clock)
	}
	return nil
}

func (t *Table) decodeProducer(key string, value []byte) error {
	id, err := strconv.ParseInt(key, 10, 64)
	if err != nil {
		return err
	}
	p := &producer{changed: time.Now()}
	if err := json.Unmarshal(value, p); err != nil {
		return err
	}
	for name, topic := range p.Topics {
		if topic == nil || topic.Partitions == nil {
			return fmt.Errorf("the topic %.300q has no partitions", name)
		}
	}

	t.producers[id] = p
	return nil
}

func (t *Table) decodeOffset(key string, value []byte) error {
	topic, rest, _ := strings.Cut(key, "/")
	number, group, _ := strings.Cut(rest, "/")
	partition, err := strconv.ParseUint(number, 10, 31)
	if err != nil {
		return err
	}
	o := &offset{decidedAt: time.Now()}
	if err := json.Unmarshal(value, o); err != nil {
		return err
	}

	o.decided = o.Offset
	t.offsets[offsetKey{group, topic, int32(partition)}] = o
	return nil
}

func producerKey(id int64) string { return producerPrefix + strconv.FormatInt(id, 10) }

func (k offsetKey) String() string {
	return fmt.Sprintf("%s%s/%d/%s", offsetPrefix, k.topic, k.partition, k.group)
}

// encode returns nil, which is a tombstone, for a row that does not exist.
func encode[Row any](row *Row) []byte {
	if row == nil {
		return nil
	}
	raw, _ := json.Marshal(row) // plain data always marshals
	return raw
}
