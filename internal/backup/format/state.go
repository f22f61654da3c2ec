package format

import (
	"encoding/base64"
	"maps"
	"slices"

	"lockstep/kafkawire"
)

// State is the cluster's metadata at a point. The batches are stored separately, in frames.
type State struct {
	Cluster    Cluster
	Topics     map[uint64]Topic // by the catalog's id
	Partitions map[TP]Partition
	// UncommittedTxns are the transactions with stored batches that are open or aborted at this point. A restore omits them.
	UncommittedTxns map[Transaction]UncommittedTxn
	Offsets         map[GroupTP]Offset
	ACLs            map[kafkawire.ACL]bool
	Quotas          map[kafkawire.Quota]float64
	Users           map[kafkawire.User]Bytes // credentials, encrypted with scram.key_file

	ShareOffsets map[GroupTP]int64 // start offsets of share groups; -1: not decided yet
	GroupConfigs map[Bytes]map[string]string

	// Excluded are the names of the topics that exist, and that backup.exclude leaves out. Releases before 1.6.0 had none.
	Excluded map[string]bool
}

// Cluster is the cluster-wide metadata.
type Cluster struct {
	RecoveryNumber int16             `json:"recovery,omitempty"` // how many times the cluster was recovered from a lost quorum
	CatalogVersion uint64            `json:"version"`
	NextProducer   int64             `json:"next_producer"`
	Defaults       map[string]string `json:"defaults,omitempty"` // the default topic configs
	// LeaderEpoch is the highest leader epoch that clients saw of any partition, or 0 if the cluster's epochs were constant.
	LeaderEpoch int32 `json:"leader_epoch,omitempty"`
	// Authorizer means that some or all brokers had an authorizer. Releases before 1.5.0 did not store it.
	Authorizer bool `json:"authorizer,omitempty"`
}

func (c Cluster) equal(o Cluster) bool {
	return c.RecoveryNumber == o.RecoveryNumber && c.CatalogVersion == o.CatalogVersion && c.NextProducer == o.NextProducer && c.LeaderEpoch == o.LeaderEpoch &&
		c.Authorizer == o.Authorizer && maps.Equal(c.Defaults, o.Defaults)
}

// Topic is a topic that was visible to clients at the point.
type Topic struct {
	Name              string            `json:"name"`
	Partitions        int32             `json:"partitions"`
	Config            map[string]string `json:"config,omitempty"`
	Epochs            []int32           `json:"epochs,omitempty"`             // the leader epochs that clients saw
	ReplicationFactor int32             `json:"replication_factor,omitempty"` // as shown to clients; 0: all nodes
}

func (t Topic) equal(o Topic) bool {
	return t.Name == o.Name && t.Partitions == o.Partitions && t.ReplicationFactor == o.ReplicationFactor &&
		maps.Equal(t.Config, o.Config) && slices.Equal(t.Epochs, o.Epochs)
}

// TP identifies a partition of a topic.
type TP struct {
	Topic     uint64 `json:"topic"`
	Partition int32  `json:"partition"`
}

// Partition describes a partition's log, and how much of it is stored.
type Partition struct {
	Start int64 `json:"start,omitempty"`
	End   int64 `json:"end,omitempty"`
	// ReservedEnd is fsm.Partition.ReservedEnd: the offsets between the log's end at that time and ReservedEnd get no record. It stays
	// when the log has passed it. Releases before 1.6.0 did not store it.
	ReservedEnd int64 `json:"reserved,omitempty"`
	// FullyStored means that the backup has the log from Start to End, so the partition can be restored.
	FullyStored bool `json:"whole,omitempty"`
	// A run is one upload of the partition from its log start. Run increases with each new one, and batches of other runs are ignored.
	Run       uint64 `json:"run,omitempty"`
	StoredEnd int64  `json:"stored,omitempty"` // the next offset to read

	// The remaining fields let another uploader resume.
	Hash           uint64 `json:"hash,omitempty"` // the log's running hash at StoredEnd, if HasHash
	HasHash        bool   `json:"hashed,omitempty"`
	WasFullyStored bool   `json:"was_whole,omitempty"` // FullyStored was set at some point of this run
}

// FirstNewOffset returns the offset that the partition's next batch got. Consumers may have positions up to it.
func (p Partition) FirstNewOffset() int64 { return max(p.End, p.ReservedEnd) }

// Transaction identifies a transaction within a partition, by the producer id and epoch of its batches; see partlog.Writer.
type Transaction struct {
	TP
	Producer int64 `json:"producer"`
	Turn     int16 `json:"turn"`
}

// UncommittedTxn is the uploader's record of an uncommitted transaction. A restore needs only the map's key.
type UncommittedTxn struct {
	End     int64 `json:"end"`               // the offset after its last stored batch
	Outcome byte  `json:"outcome,omitempty"` // a partlog.Outcome
}

// GroupTP is the key of a committed offset.
type GroupTP struct {
	Group Bytes `json:"group"`
	TP
}

// Offset is a committed offset with its metadata.
type Offset struct {
	Offset   int64 `json:"offset"`
	Metadata Bytes `json:"metadata,omitempty"`
}

// Bytes is a string that need not be valid UTF-8. It is encoded as Base64 in JSON.
type Bytes string

func (b Bytes) MarshalText() ([]byte, error) {
	return base64.StdEncoding.AppendEncode(nil, []byte(b)), nil
}

func (b *Bytes) UnmarshalText(text []byte) error {
	raw, err := base64.StdEncoding.AppendDecode(nil, text)
	*b = Bytes(raw)
	return err
}

// FullyStored reports whether all partitions of a topic are fully stored, so that it can be restored from the point.
func (s *State) FullyStored(topic uint64) bool {
	t, known := s.Topics[topic]
	for n := range t.Partitions {
		if !s.Partitions[TP{topic, n}].FullyStored {
			return false
		}
	}
	return known
}

// Complete reports whether every topic is FullyStored.
func (s *State) Complete() bool {
	for id := range s.Topics {
		if !s.FullyStored(id) {
			return false
		}
	}
	return true
}
