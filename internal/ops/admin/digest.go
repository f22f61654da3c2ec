package admin

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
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
	// Compacted is true if brokers may have removed records of the topic, each at its own
	// time.
	Compacted bool `json:"compacted,omitempty"`
	// ComparesKeys is true if the partition is compacted and the node has /keys.
	ComparesKeys bool `json:"compares_keys,omitempty"`
	// KeepsDeleted is true if the node's broker cannot delete the records below Start.
	KeepsDeleted bool `json:"keeps_deleted,omitempty"`
}

// BatchDigest is one batch of a broker's log, without its leader epoch, which differs
// between brokers.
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
	// Records are the offsets and hashes of the batch's records, if requested; see EachRecord.
	// More means that the next line has further records of the same batch.
	Records string `json:"records,omitempty"`
	More    bool   `json:"more,omitempty"`
}

// attrDeleteHorizon is Kafka's DefaultRecordBatch.DELETE_HORIZON_FLAG_MASK.
const attrDeleteHorizon = 1 << 6

// LogDigest is the first line of an answer to /digest.
type LogDigest struct {
	Start int64 `json:"start"`
	End   int64 `json:"end"`
}

// partitions lists the partitions of this node's state machines.
func (s *Server) partitions(w http.ResponseWriter, _ *http.Request) {
	out, keeps := []PartitionInfo{}, s.cfg.KeepsDeletedRecords()
	for _, g := range s.node.Groups() {
		g.Read(func(st *fsm.Group) {
			for tp, p := range st.Partitions {
				compacted := s.cfg.Compacted(tp.Topic)
				out = append(out, PartitionInfo{Topic: p.Name, TopicID: tp.Topic, Partition: tp.Partition, Group: st.ID,
					Start: p.LogStart, End: p.NextOffset, Hash: hashText(p.Hash), Compacted: compacted, ComparesKeys: compacted, KeepsDeleted: keeps})
			}
		})
	}
	slices.SortFunc(out, func(a, b PartitionInfo) int {
		return cmp.Or(cmp.Compare(a.TopicID, b.TopicID), cmp.Compare(a.Partition, b.Partition))
	})
	writeJSON(w, http.StatusOK, out)
}

func hashText(h uint64) string { return fmt.Sprintf("%016x", h) }

// digest writes one line for each batch of a partition on the local broker. With
// ends=true it only writes where the log starts and ends. With records=true each batch
// includes its records.
func (s *Server) digest(w http.ResponseWriter, r *http.Request) {
	topic := r.URL.Query().Get("topic")
	partition, err := strconv.ParseInt(r.URL.Query().Get("partition"), 10, 32)
	if err != nil || topic == "" {
		writeError(w, http.StatusBadRequest, fmt.Errorf("digest needs ?topic= and ?partition="))
		return
	}
	ctx := r.Context()
	start, end, err := s.broker.LogEnd(ctx, topic, int32(partition))
	if err != nil {
		writeError(w, http.StatusBadGateway, fmt.Errorf("read the log end offset: %w", err))
		return
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	buf := bufio.NewWriterSize(w, 64<<10)
	lines := json.NewEncoder(buf)
	if err := lines.Encode(LogDigest{Start: start, End: end}); err != nil {
		return // the client is gone
	}
	var at partlog.Position
	records := r.URL.Query().Get("records") == "true"
	asCommitted := s.asCommitted(topic, int32(partition))
	if start < end && r.URL.Query().Get("ends") != "true" {
		err = s.broker.Batches(ctx, topic, int32(partition), start, end, func(raw []byte) error {
			b, rest, err := kafkawire.ParseBatch(asCommitted(raw))
			if err != nil {
				return fmt.Errorf("unreadable batch: %w", err)
			}
			if len(rest) > 0 {
				return fmt.Errorf("unreadable batch: %d bytes follow the one at %d", len(rest), b.BaseOffset())
			}
			at = at.Advance(partlog.Of(b))
			d := BatchDigest{Base: b.BaseOffset(), Last: b.BaseOffset() + int64(b.LastOffsetDelta()), Count: b.Count(),
				Length: len(b), CRC: b.CRC(), OK: b.ChecksumOK(), Horizon: b.Attributes()&attrDeleteHorizon != 0}
			if start == 0 {
				d.Hash = hashText(at.Hash)
			}
			if records {
				return survivors(b, d, func(d BatchDigest) error { return lines.Encode(d) })
			}
			return lines.Encode(d)
		})
	}
	if err != nil {
		_ = lines.Encode(map[string]string{"error": err.Error()}) // the header is already sent
	}
	_ = buf.Flush()
}
