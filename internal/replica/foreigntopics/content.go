package foreigntopics

import (
	"context"
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// Cause identifies the problems of a topic that have a specific remedy. It is 0 for any other problem.
type Cause int

// The causes.
const (
	CauseGap                Cause = iota + 1 // offsets are missing in a topic that is not compacted
	CauseHangingTransaction                  // a transaction is open, and the broker does not name its producer
)

// Content is the result of scanning a whole topic on a broker for its adoption.
type Content struct {
	CopyID       string                  `json:"uuid"`               // see CopyID
	Config       map[string]string       `json:"config,omitempty"`   // the topic's own settings, and its cleanup.policy
	Declared     map[string]string       `json:"declared,omitempty"` // see ConfigToAdopt
	Partitions   []fsm.AdoptedPartition  `json:"partitions"`
	Offsets      []fsm.AdoptedOffset     `json:"offsets,omitempty"`       // committed offsets of consumer groups
	GroupConfigs []consumers.GroupConfig `json:"group_configs,omitempty"` // of all groups
	ShareDoubts  []broker.ShareDoubt     `json:"share_doubts,omitempty"`
	// Ignored has a line for each config that the cluster will not obey. The adoption fills it in.
	Ignored []string `json:"ignored,omitempty"`
	// LogAppendTime says that some records have the broker's time (LogAppendTime).
	LogAppendTime bool `json:"stamped,omitempty"`
	// Transactions says that the topic has transactions, fillers or the gaps that lockstep leave made of them, so new replicas
	// get only its committed records; see fsm.Adopted.
	Transactions bool `json:"transactions,omitempty"`
	// Open describes a transaction that has not ended, empty if there is none.
	Open string `json:"open,omitempty"`
	// OnlyCommitted says that an earlier cluster has committed all of the open transactions.
	OnlyCommitted bool `json:"only_committed,omitempty"`
	// IDTaken says that an earlier cluster wrote the topic under the same catalog topic id, so this cluster would reuse its
	// producer id.
	IDTaken bool `json:"id_taken,omitempty"`
	// Problem is why the topic cannot be adopted, empty if it can.
	Problem string `json:"problem,omitempty"`
	Cause   Cause  `json:"-"` // of Problem; it is not sent to other nodes

	KnownAs      fsm.KnownAs `json:"known_as,omitzero"`
	LastProducer int64       `json:"last_producer,omitempty"` // the highest producer id of a client
	// EpochOffset and Factor are those of fsm.AdoptTopic. The adoption fills them in if an earlier cluster had the topic.
	EpochOffset int32 `json:"epoch_offset,omitempty"`
	Factor      int32 `json:"factor,omitempty"`
	// Senders are the last batches of each partition's idempotent producers, and Bytes the logs' size. They are not sent to other
	// nodes.
	Senders [][]fsm.AdoptedBatch `json:"-"`
	Bytes   int64                `json:"-"`
	// Batches counts their batches, and Fillers the offsets without a record. They are not sent either.
	Batches int64 `json:"-"`
	Fillers int64 `json:"-"`
	// Rate is the average of the busiest partition in offsets per second, by the timestamps that this scan has read. It is not
	// sent either.
	Rate float64 `json:"-"`

	sameID bool // an earlier cluster has written under this topic id, so IDTaken may become true as the logs grow
}

// Scan reads a whole topic, as it would be adopted under a topic id of the catalog. Scans
// under the same id have comparable hashes, unless one continues a Prescan.
func (s *Scanner) Scan(ctx context.Context, name string, topic uint64) (*Content, error) {
	for try := 1; ; try++ {
		out, err := s.scanOnce(ctx, name, topic)
		if err != nil || out.Problem != "" || out.Open != "" {
			return out, err
		}
		// A transaction that ended during the read is neither open nor within the log that was read.
		_, ends, err := s.b.LogEnds(ctx, name, int32(len(out.Partitions)))
		if err != nil {
			return nil, fmt.Errorf("read the log end offsets again: %w", err)
		}
		grown := false
		for n, p := range out.Partitions {
			grown = grown || ends[int32(n)] != p.End
		}
		if grown && try == maxScans {
			out.Problem = "grows while it is read: something writes to it"
		}
		if !grown || try == maxScans {
			return out, nil
		}
	}
}

// maxScans bounds the attempts to scan a topic that keeps growing.
const maxScans = 3

func (s *Scanner) scanOnce(ctx context.Context, name string, topic uint64) (*Content, error) {
	info, err := s.b.Topic(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("look the topic up: %w", err)
	}
	if s.owner.IsBound(info) {
		return &Content{Problem: "it already belongs to the cluster"}, nil
	}
	out, err := s.readCopy(ctx, info, topic)
	if err != nil || out.Problem != "" {
		return out, err
	}
	if err := s.addOffsets(ctx, out, name, info.Partitions); err != nil {
		return nil, err
	}
	configs, err := s.groupConfigs(ctx)
	for group, config := range configs {
		out.GroupConfigs = append(out.GroupConfigs, consumers.GroupConfig{Group: []byte(group), Set: config})
	}
	return out, err
}

// readCopy reads a topic's logs, and describes them as the catalog does.
func (s *Scanner) readCopy(ctx context.Context, info broker.TopicInfo, topic uint64) (*Content, error) {
	out, err := s.readTopic(ctx, info, topic)
	if err != nil || out.Problem != "" {
		return out, err
	}
	ends := make([]int64, info.Partitions)
	for n := range out.Partitions {
		ends[n] = out.Partitions[n].End
		if out.Transactions {
			beginHashAtEnd(&out.Partitions[n])
		}
	}
	out.CopyID = CopyID(s.self, info.UUID, ends)
	return out, nil
}

// Inspect reads a whole topic to find its settings, its producers and any obstacle to its adoption. Clients may write to the topic
// meanwhile, and it may already be adopted.
func (s *Scanner) Inspect(ctx context.Context, name string) (*Content, error) {
	info, err := s.b.Topic(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("look the topic up: %w", err)
	}

	for try := 1; ; try++ {
		out, err := s.readTopic(ctx, info, s.prescan.TopicID(name))
		if err != nil || !out.sameID && !out.IDTaken || try == maxScans {
			return out, err
		}
		s.prescan.Forget(name)
	}
}

func (s *Scanner) readTopic(ctx context.Context, info broker.TopicInfo, topic uint64) (out *Content, err error) {
	out = &Content{KnownAs: fsm.KnownAs{ID: info.UUID, Epochs: info.Epochs}}
	compacted, err := s.readConfig(ctx, info.Name, out)
	if err != nil {
		return nil, err
	}

	read, err := (&topicRead{s: s, info: info, topic: topic, compacted: compacted || s.restored.Gaps}).all(ctx)
	defer s.prescan.keep(info, topic, read)
	if err != nil {
		return nil, err
	}

	for n, r := range read {
		out.Partitions = append(out.Partitions, r.p)
		out.Bytes += r.unexpired(r.total)
		out.Batches += r.unexpired(r.batches)
		out.Fillers += r.p.End - r.unexpired(r.records)
		out.Rate = max(out.Rate, r.traffic.rate())
		out.LogAppendTime = out.LogAppendTime || r.logAppendTime
		out.sameID = out.sameID || r.sameID
		out.Transactions = out.Transactions || r.transactions
		out.IDTaken = out.IDTaken || r.idTaken
		out.LastProducer = max(out.LastProducer, r.senders.highest)
		if r.problem != "" {
			out.Problem = fmt.Sprintf("partition %d %s", n, r.problem)
			out.Cause = r.cause
			return out, nil
		}
	}
	return out, s.noteProducers(ctx, info.Name, topic, out, read)
}

// beginHashAtEnd drops the last batch and the hash points inside the log. Replicas that get only the committed
// records could not match them.
func beginHashAtEnd(p *fsm.AdoptedPartition) {
	p.Last = partlog.Header{}
	p.HashPoints = nil
	if p.End > 0 {
		p.HashPoints = []partlog.HashPoint{partlog.Position{Offset: p.End, Next: partlog.Adopted(p.End), Hash: p.Hash}.Point()}
	}
}

func (s *Scanner) addOffsets(ctx context.Context, out *Content, name string, partitions int32) (err error) {
	var committed []broker.GroupOffset
	if all := s.finalOffsets.Load(); all != nil {
		committed = (*all)[name]
	} else if committed, err = s.b.TopicOffsets(ctx, name, partitions); err != nil {
		return err
	}
	for _, o := range committed {
		out.Offsets = append(out.Offsets, fsm.AdoptedOffset{Group: []byte(o.Group), Partition: o.Partition, Offset: o.Offset, Metadata: []byte(o.Metadata), Share: o.Share})
	}
	out.ShareDoubts = broker.ShareDoubts(committed)
	return nil
}

// partitionScan is the read of one partition. It belongs to one goroutine.
type partitionScan struct {
	topic            uint64
	compacted        bool
	ofRestore        bool // this node has just written the log, so lockstep leave has made no gap in it
	p                fsm.AdoptedPartition
	pos              int64 // after the last batch
	lastByNode       bool  // a node wrote the last batch
	logAppendTime    bool  // the broker set some timestamps
	bytes            int64 // since the newest hash point
	spacing          int64 // bytes between two hash points
	total            int64 // all bytes
	batches, records int64
	senders          senders
	problem          string
	cause            Cause // of problem

	trail   trail
	traffic traffic

	transactions, idTaken, sameID bool // as in Content
}

// maxAdoptedBatch is the largest batch that can be copied (configs.MaxEntryBytesCeiling).
const maxAdoptedBatch = 30 << 20

// take validates and hashes the next batch. It returns why the batch cannot be adopted, empty if it can.
func (s *partitionScan) take(raw []byte) string {
	b, _, err := kafkawire.ParseBatch(raw)
	switch {
	case err != nil:
		return fmt.Sprintf("has data at offset %d that is not a batch in Kafka's current format (magic 2): %v", s.pos, err)
	case !b.ChecksumOK():
		return fmt.Sprintf("is damaged at offset %d: the batch has a wrong checksum", b.BaseOffset())
	case b.IsControl() && b.Count() > 0 && partlog.Of(b).Outcome == partlog.Undecided:
		return fmt.Sprintf("has a control batch at offset %d that is not a transaction marker", b.BaseOffset())
	case len(b) > maxAdoptedBatch:
		return fmt.Sprintf("has a batch of %d bytes at offset %d, above %d", len(b), b.BaseOffset(), maxAdoptedBatch)
	case partlog.LastOffset(b) >= s.p.End || b.LastOffsetDelta() < 0:
		return fmt.Sprintf("has a batch at offset %d that ends beyond its log end offset %d: something writes to it", b.BaseOffset(), s.p.End)
	case !s.compacted && (!partlog.IsComplete(b) && !emptiedFiller(b) || !s.continuesWith(b)):
		s.cause = CauseGap
		return fmt.Sprintf("has an offset gap at offset %d, though it is not compacted", s.pos)
	}
	if !s.compacted && s.spacing == 0 { // the first batch
		s.spacing = fsm.HashPointBytes
		if b.BaseOffset() == s.p.Start && s.p.Start > 0 {
			s.addHashPoint()
		}
	}
	s.addMark(b)
	s.total += int64(len(b))
	s.batches++
	s.records += min(int64(b.Count()), partlog.LastOffset(b)+1-s.p.Start)
	s.senders.note(b)
	s.traffic.note(b)
	s.noteKind(b)
	b, _, _ = kafkawire.ParseBatch(partlog.AsCommitted(s.topic, s.p.End, raw)) // it was parsed above
	if b.TimestampTypeAppend() && !partlog.OfTransaction(b) {                  // a copy re-batches transactional records
		return fmt.Sprintf("has broker timestamps (LogAppendTime) at offset %d, on records that cannot be read: no other broker would accept them", b.BaseOffset())
	}
	it := partlog.Of(b)
	after := partlog.Position{Offset: s.pos, Hash: s.p.Hash}.Advance(it)
	s.pos = after.Offset
	s.p.Hash = after.Hash
	s.bytes += int64(it.Length)
	s.p.Last = partlog.Header{}
	if s.pos == s.p.End && partlog.IsComplete(b) {
		s.p.Last = it.Header
	}
	if !s.compacted && s.bytes >= s.spacing {
		s.addHashPoint()
	}
	return ""
}

// continuesWith reports whether b may be the next batch of a log that is not compacted. The first batch may begin below the log
// start offset.
func (s *partitionScan) continuesWith(b kafkawire.Batch) bool {
	if b.BaseOffset() > s.pos { // lockstep leave has removed a filler
		return !s.ofRestore && (s.lastByNode || partlog.ByNode(b))
	}
	return b.BaseOffset() == s.pos || s.bytes+s.spacing == 0
}

// noteKind notes what a batch means for the adoption of its whole topic.
func (s *partitionScan) noteKind(b kafkawire.Batch) {
	end := partlog.LastOffset(b) + 1
	s.lastByNode = partlog.ByNode(b)
	afterGap := !s.compacted && b.BaseOffset() > s.pos
	if afterGap {
		s.p.GapsEnd = b.BaseOffset()
	}
	fillsGap := !s.compacted && (b.IsFiller() || emptiedFiller(b))
	if afterGap || fillsGap || partlog.NeedsFlatCopy(b) {
		s.transactions = true
		s.trail.TransactionsEnd = end
	}
	if b.TimestampTypeAppend() {
		s.logAppendTime = true
		s.trail.AppendTimeEnd = end
	}
	if sender := partlog.SenderOf(b); sender.Of(s.topic) {
		s.sameID = true
		s.idTaken = sender.InTheWay(s.topic, s.p.End) // the last one counts
	}
}

// emptiedFiller reports whether the batch is a filler whose records lockstep leave removed before release 1.3.0.
func emptiedFiller(b kafkawire.Batch) bool {
	_, ours := partlog.TopicOf(b)
	return b.Count() == 0 && ours
}

// addHashPoint adds a hash point at pos, unless there is one. If the list is full, it drops every second point. One slot is
// reserved for the log end.
func (s *partitionScan) addHashPoint() {
	s.bytes = 0
	c := &s.p.HashPoints
	if s.pos == 0 || len(*c) > 0 && (*c)[len(*c)-1].Offset == s.pos {
		return
	}
	if len(*c) >= fsm.MaxAdoptedHashPoints-1 && s.pos < s.p.End {
		kept := (*c)[:0]
		for i, m := range *c {
			if i%2 == 1 {
				kept = append(kept, m)
			}
		}
		*c = kept
		s.spacing *= 2
	}
	*c = append(*c, partlog.Position{Offset: s.pos, Next: partlog.Adopted(s.pos), Hash: s.p.Hash}.Point())
}

// SameLog reports whether two scans under one topic id found the same records at the same
// offsets.
func SameLog(a, b []fsm.AdoptedPartition) bool {
	return slices.EqualFunc(a, b, func(x, y fsm.AdoptedPartition) bool {
		return x.Start == y.Start && x.End == y.End && x.Hash == y.Hash
	})
}
