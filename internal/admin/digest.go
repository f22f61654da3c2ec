package admin

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// PartitionInfo is one partition in this node's state machine.
type PartitionInfo struct {
	Topic     string `json:"topic"`
	TopicID   uint64 `json:"topic_id"`
	Partition int32  `json:"partition"`
	Group     uint32 `json:"group"`
	Start     int64  `json:"start"` // committed log start offset
	End       int64  `json:"end"`   // log end offset
	Hash      string `json:"hash"`  // of the log below End
	// HashKey identifies the key of this node's hashes. It is UnknownKey if Hash is withheld.
	HashKey string `json:"hash_key,omitempty"`
	// Compacted is true if the log may have offset gaps, which can differ because brokers compact independently.
	Compacted bool `json:"compacted,omitempty"`
	// OnlyLost is true if Compacted is set only because of data loss: the ranges in Lost are the only gaps.
	OnlyLost bool `json:"only_lost,omitempty"`
	// NoLongerCompacted is true if the topic was compacted earlier, so it may have gaps anywhere, but gets no new ones.
	NoLongerCompacted bool `json:"no_longer_compacted,omitempty"`
	// Lost are the offset ranges that an operator wrote off with accept-loss.
	Lost fsm.LostRanges `json:"lost,omitempty"`
	// KeepsDeleted is true if the node's broker cannot delete the records below Start.
	KeepsDeleted bool `json:"keeps_deleted,omitempty"`
	// Unstable is how far the last stable offset lies below End.
	Unstable int64 `json:"unstable,omitempty"`
	// Unhashed is the end offset of transactional data from before Lockstep. Below it the brokers' batches differ.
	Unhashed int64 `json:"unhashed,omitempty"`
}

// BatchDigest is one batch of a broker's log, without its leader epoch, which differs
// between brokers. A marker has the length and the CRC of its canonical form. CRC and hashes
// are keyed; see hashkey.go.
type BatchDigest struct {
	Base   int64  `json:"base"`
	Last   int64  `json:"last"`  // offset of the last record
	Count  int32  `json:"count"` // records; compaction makes it smaller than the number of offsets
	Length int    `json:"length"`
	CRC    uint32 `json:"crc"`
	OK     bool   `json:"ok"`   // the body matches CRC
	Hash   string `json:"hash"` // of the log up to this batch, if the log begins at 0
	// Horizon says that the log cleaner has set the time at which tombstones are removed. That
	// time differs between brokers (KIP-534).
	Horizon bool `json:"horizon,omitempty"`
	// TxnStatus says whether the records were aborted, or their transaction is still open.
	TxnStatus broker.TxnStatus `json:"fate,omitempty"`
	// Records are the offsets and hashes of the batch's records, if requested; see EachRecord.
	// More means that the next line has further records of the same batch.
	Records string `json:"records,omitempty"`
	More    bool   `json:"more,omitempty"`
}

// attrDeleteHorizon is Kafka's DefaultRecordBatch.DELETE_HORIZON_FLAG_MASK.
const attrDeleteHorizon = 1 << 6

// LogDigest is the first line of a response to /digest.
type LogDigest struct {
	Start int64 `json:"start"`
	End   int64 `json:"end"`
	// Transactions is true if the log has ever had transactions. Only then are Stable and FlatEnd set.
	Transactions bool  `json:"transactions,omitempty"`
	Stable       int64 `json:"stable,omitempty"`   // the broker's last stable offset, read after End
	FlatEnd      int64 `json:"flat_end,omitempty"` // below it, committed records were copied as plain ones, without markers
}

// partitions lists the partitions of this node's state machines.
func (s *Server) partitions(w http.ResponseWriter, _ *http.Request) {
	out := []PartitionInfo{}
	keeps := s.cfg.Replicas.KeepsDeletedRecords()
	key, unknown := s.hashKey()
	var hashes []uint64
	for _, g := range s.node.Groups() {
		g.Read(func(st *fsm.Group) {
			for tp, p := range st.Partitions {
				out = append(out, PartitionInfo{Topic: p.Name, TopicID: tp.Topic, Partition: tp.Partition, Group: st.ID,
					Start: p.LogStart, End: p.NextOffset, KeepsDeleted: keeps,
					Unstable: p.NextOffset - p.StableOffset(), Unhashed: st.Topics[tp.Topic].Adopted.Unhashed(tp.Partition)})
				hashes = append(hashes, p.Hash)
			}
		})
	}
	id := key.id()
	for i := range out { // not while the state machines wait
		p := &out[i]
		gaps := s.cfg.Replicas.Gaps(fsm.TP{Topic: p.TopicID, Partition: p.Partition})
		p.Compacted = gaps.Some
		p.OnlyLost = gaps.Some && !gaps.Anywhere
		p.NoLongerCompacted = gaps.Anywhere && !gaps.Growing
		p.Lost = gaps.Lost
		p.HashKey = UnknownKey
		if unknown == nil {
			p.HashKey = id
			p.Hash = key.of(fsm.TP{Topic: p.TopicID, Partition: p.Partition}).chain(hashes[i])
		}
	}
	slices.SortFunc(out, func(a, b PartitionInfo) int {
		return cmp.Or(cmp.Compare(a.TopicID, b.TopicID), cmp.Compare(a.Partition, b.Partition))
	})
	writeJSON(w, http.StatusOK, out)
}

func hashText(h uint64) string { return fmt.Sprintf("%016x", h) }

// digest writes one line for each batch of a partition on the local broker. With
// ends=true it only writes where the log starts and ends. With records=true each batch
// includes its records. With to= it leaves out the batches from that offset on.
func (s *Server) digest(w http.ResponseWriter, r *http.Request) {
	topic := r.URL.Query().Get("topic")
	partition, err := strconv.ParseInt(r.URL.Query().Get("partition"), 10, 32)
	if err != nil || topic == "" {
		writeError(w, http.StatusBadRequest, fmt.Errorf("digest needs ?topic= and ?partition="))
		return
	}
	to, err := strconv.ParseInt(cmp.Or(r.URL.Query().Get("to"), fmt.Sprint(int64(math.MaxInt64))), 10, 64)
	if err != nil {
		writeError(w, http.StatusBadRequest, fmt.Errorf("?to= must be an offset: %w", err))
		return
	}
	ctx := r.Context()
	log := s.digestedLog(topic, int32(partition))
	key, err := s.hashKey()
	onlyEnds := r.URL.Query().Get("ends") == "true"
	if err != nil && !onlyEnds {
		writeError(w, http.StatusServiceUnavailable, err)
		return
	}
	head, err := log.ends(ctx, s.cfg.Replicas.Transactions)
	if err != nil {
		writeError(w, http.StatusBadGateway, fmt.Errorf("read the log end offset: %w", err))
		return
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	buf := bufio.NewWriterSize(w, 64<<10)
	lines := json.NewEncoder(buf)
	if err := lines.Encode(head); err != nil {
		return // the client is gone
	}
	head.End = min(head.End, to)
	if head.Start < head.End && !onlyEnds {
		err = log.batches(ctx, head, key.of(log.tp), r.URL.Query().Get("records") == "true", func(d BatchDigest) error { return lines.Encode(d) })
	}
	if err != nil {
		_ = lines.Encode(map[string]string{"error": err.Error()}) // the header is already sent
	}
	_ = buf.Flush()
}

// digestedLog is a partition's log on the local broker.
type digestedLog struct {
	broker     Broker
	topic      string
	tp         fsm.TP
	adoptedEnd int64 // the batches below it were not written by Lockstep
}

func (s *Server) digestedLog(topic string, partition int32) *digestedLog {
	l := &digestedLog{broker: s.broker, topic: topic, tp: fsm.TP{Partition: partition}}
	s.node.Catalog().Read(func(g *fsm.Group) {
		t := g.Catalog.TopicByName(topic)
		if t == nil {
			return
		}
		l.tp.Topic = t.ID
		if t.Adopted != nil && int(partition) < len(t.Adopted.Partitions) && partition >= 0 {
			l.adoptedEnd = t.Adopted.Partitions[partition].End
		}
	})
	return l
}

// ends returns the digest's first line. It calls transactions after reading the log end, so the result covers the whole range.
func (l *digestedLog) ends(ctx context.Context, transactions func(fsm.TP) (bool, int64)) (d LogDigest, err error) {
	if d.Start, d.End, err = l.broker.LogEnd(ctx, l.topic, l.tp.Partition); err != nil {
		return d, err
	}
	d.Transactions, d.FlatEnd = transactions(l.tp)
	if d.Transactions {
		d.Stable, err = l.broker.StableOffset(ctx, l.topic, l.tp.Partition)
	}
	return d, err
}

// batches emits a line for each batch in [head.Start, head.End).
func (l *digestedLog) batches(ctx context.Context, head LogDigest, h *hasher, records bool, emit func(BatchDigest) error) error {
	one := l.describer(head, h, records, emit)
	if head.Transactions {
		return l.broker.BatchesWithTxnStatus(ctx, l.topic, l.tp.Partition, head.Start, head.End, one)
	}
	return l.broker.Batches(ctx, l.topic, l.tp.Partition, head.Start, head.End, func(raw []byte) error { return one(raw, broker.Committed) })
}

// describer returns a function that takes the log's batches in their order, and emits their lines.
func (l *digestedLog) describer(head LogDigest, h *hasher, records bool, emit func(BatchDigest) error) func([]byte, broker.TxnStatus) error {
	var at partlog.Position
	return func(raw []byte, txnStatus broker.TxnStatus) error {
		b, rest, err := kafkawire.ParseBatch(partlog.AsCommitted(l.tp.Topic, l.adoptedEnd, raw))
		if err != nil {
			return fmt.Errorf("unreadable batch: %w", err)
		}
		if len(rest) > 0 {
			return fmt.Errorf("unreadable batch: %d bytes follow the one at %d", len(rest), b.BaseOffset())
		}
		it := partlog.Of(b)
		at = at.Advance(it)
		d := BatchDigest{Base: it.Base, Last: partlog.LastOffset(b), Count: b.Count(), Length: it.Length, CRC: h.batch(it.Base, it.CRC),
			OK: b.ChecksumOK(), Horizon: b.Attributes()&attrDeleteHorizon != 0, TxnStatus: txnStatus}
		if head.Start == 0 {
			d.Hash = h.chain(at.Hash)
		}
		if records {
			return survivors(b, d, h, emit)
		}
		return emit(d)
	}
}
