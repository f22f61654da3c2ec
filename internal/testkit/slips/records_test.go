package slips

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strconv"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

type topic struct {
	name       string
	partitions int32
	configs    map[string]string
}

const (
	expiring  = "expiring"
	retention = 40 * time.Second // of that topic
)

var plain = topic{"plain", 2, nil}

// topics are those of every round. Only in the table is a key written twice.
var topics = []topic{
	plain,
	{"compacted", 1, map[string]string{"cleanup.policy": "compact"}},
	{expiring, 1, map[string]string{"retention.ms": fmt.Sprint(retention.Milliseconds())}},
	{table.topic, 1, map[string]string{"cleanup.policy": "compact", "delete.retention.ms": fmt.Sprint(tombstonesStay.Milliseconds())}},
}

type partition struct {
	topic  string
	number int32
}

func (t topic) all() (all []partition) {
	for n := range t.partitions {
		all = append(all, partition{t.name, n})
	}
	return all
}

func partitions() (all []partition) {
	for _, t := range topics {
		all = append(all, t.all()...)
	}
	return all
}

func (r *round) anyPartition() partition {
	all := partitions()
	return all[r.rnd.IntN(len(all))]
}

// history is how many large records the first partition begins with. Its copy must outlast the settling of a status.
const history = 20

// Sizes of values.
const (
	smallValue = 2 << 10
	largeValue = 32 << 10
)

// record is one that a client has sent. Its header has its number.
type record struct {
	number    int
	partition partition
	key       string
	state     *keyState // nil unless the key is one of the table
	value     []byte    // nil: a tombstone
	sent      time.Time
	past      *machine // whose broker got it directly; nil if it went through the cluster

	compressed bool

	acknowledged bool // or delivered to a consumer
	offset       int64
	released     bool // a client has asked for its deletion, or has written its key again
	destroyed    bool // the operator has discarded the disk with its last copy
}

// offsets says where a reader has found records.
type offsets map[*record]int64

func (o offsets) has(t topic) bool {
	for rec := range o {
		if rec.partition.topic == t.name {
			return true
		}
	}
	return false
}

func (r *round) newRecord(p partition, size int) *record {
	number := len(r.records)
	rec := &record{number: number, partition: p, key: strconv.Itoa(number), value: bytes.Repeat([]byte{byte(number)}, size), sent: time.Now()}
	r.records = append(r.records, rec)
	return rec
}

func (rec *record) String() string {
	text := fmt.Sprintf("record %d at offset %d of %s/%d", rec.number, rec.offset, rec.partition.topic, rec.partition.number)
	if rec.past != nil {
		text += ", written past node " + rec.past.String()
	}
	return text
}

// mustStay reports whether the record was acknowledged, and neither retention nor a command may have deleted it.
func (rec *record) mustStay() bool {
	expired := rec.partition.topic == expiring && time.Now().UnixMilli()-rec.sent.UnixMilli() >= retention.Milliseconds()
	return rec.acknowledged && !rec.released && !expired
}

// mustBeServed reports whether consumers can expect the record from the cluster.
func (rec *record) mustBeServed() bool {
	return rec.mustStay() && rec.past == nil && (rec.state == nil || !rec.state.unsure)
}

func (rec *record) batch() []byte {
	const lengthEnd, crcEnd = 12, 21

	one := kmsg.Record{Key: []byte(rec.key), Value: rec.value, Headers: []kmsg.Header{{Key: "number", Value: []byte(strconv.Itoa(rec.number))}}}
	one.Length = int32(len(one.AppendTo(nil)) - 1)

	at := rec.sent.UnixMilli()
	b := kmsg.RecordBatch{PartitionLeaderEpoch: -1, Magic: 2, FirstTimestamp: at, MaxTimestamp: at, ProducerID: -1, ProducerEpoch: -1,
		FirstSequence: -1, NumRecords: 1, Records: one.AppendTo(nil)}
	if rec.compressed {
		b.Attributes, b.Records = int16(kgo.CodecSnappy), s2.EncodeSnappy(nil, b.Records)
	}
	raw := b.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[lengthEnd-4:], uint32(len(raw)-lengthEnd))
	binary.BigEndian.PutUint32(raw[crcEnd-4:], crc32.Checksum(raw[crcEnd:], crc32.MakeTable(crc32.Castagnoli)))
	return raw
}

// find adds the intact records in some batches to found. It returns the offset after the last batch, or 0.
func (r *round) find(batches []byte, found offsets) (next int64) {
	for {
		raw, rest, err := kafkawire.ParseBatch(batches)
		if err != nil || !raw.ChecksumOK() {
			return next
		}
		batches, next = rest, raw.BaseOffset()+int64(raw.LastOffsetDelta())+1

		for _, one := range r.recordsOf(raw) {
			if len(one.Headers) == 0 { // what a cleaner has left of a filler
				continue
			}

			number, err := strconv.Atoi(string(one.Headers[0].Value))
			if err == nil && bytes.Equal(one.Value, r.records[number].value) {
				found[r.records[number]] = raw.BaseOffset() + int64(one.OffsetDelta)
			}
		}
	}
}

// recordsOf returns the records of a batch, none for a filler or a transaction marker.
func (r *round) recordsOf(raw kafkawire.Batch) []kmsg.Record {
	if raw.IsFiller() || raw.IsControl() {
		return nil
	}

	var b kmsg.RecordBatch
	r.must(b.ReadFrom(raw))
	records, err := kfake.BatchRecords(b)
	r.must(err)
	return records
}
