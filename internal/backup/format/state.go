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
	Partitions map[Place]Partition
	// Skipped are the transactions with stored batches that are not committed at this point. A restore omits them.
	Skipped map[Transaction]Skipped
	Offsets map[GroupPlace]Offset
	ACLs    map[kafkawire.ACL]bool
	Quotas  map[kafkawire.Quota]float64
	Users   map[kafkawire.User]Bytes // encrypted with scram.key_file

	ShareOffsets map[GroupPlace]int64 // start offsets of share groups; -1: not decided yet
	GroupConfigs map[Bytes]map[string]string
}

// Cluster is the cluster-wide metadata.
type Cluster struct {
	Recovery     int16             `json:"recovery,omitempty"`
	Version      uint64            `json:"version"` // of the catalog
	NextProducer int64             `json:"next_producer"`
	Defaults     map[string]string `json:"defaults,omitempty"` // of topics' configs
	// LeaderEpoch is the highest leader epoch that clients saw of any partition, or 0 if the cluster's epochs were constant.
	LeaderEpoch int32 `json:"leader_epoch,omitempty"`
}

func (c Cluster) equal(o Cluster) bool {
	return c.Recovery == o.Recovery && c.Version == o.Version && c.NextProducer == o.NextProducer && c.LeaderEpoch == o.LeaderEpoch &&
		maps.Equal(c.Defaults, o.Defaults)
}

// Topic is a topic that clients could see.
type Topic struct {
	Name       string            `json:"name"`
	Partitions int32             `json:"partitions"`
	Config     map[string]string `json:"config,omitempty"`
	Epochs     []int32           `json:"epochs,omitempty"`             // the leader epochs that clients saw
	Factor     int32             `json:"replication_factor,omitempty"` // that clients saw; 0: all nodes
}

func (t Topic) equal(o Topic) bool {
	return t.Name == o.Name && t.Partitions == o.Partitions && t.Factor == o.Factor && maps.Equal(t.Config, o.Config) && slices.Equal(t.Epochs, o.Epochs)
}

// Place names a partition.
type Place struct {
	Topic     uint64 `json:"topic"`
	Partition int32  `json:"partition"`
}

// Partition is a partition's log, and how much of it is stored.
type Partition struct {
	Start int64 `json:"start,omitempty"`
	End   int64 `json:"end,omitempty"`
	// Whole means that the log is fully stored, from Start to End, so the partition can be restored.
	Whole bool `json:"whole,omitempty"`
	// Run increases whenever the upload restarts from the log start. Batches of other runs are ignored.
	Run    uint64 `json:"run,omitempty"`
	Stored int64  `json:"stored,omitempty"` // the next offset to read

	// The remaining fields let another uploader resume.
	Hash     uint64 `json:"hash,omitempty"` // the log's running hash at Stored, if Hashed
	Hashed   bool   `json:"hashed,omitempty"`
	WasWhole bool   `json:"was_whole,omitempty"` // Whole at an earlier point of this run
}

// Transaction names a transaction within a partition, as its batches do.
type Transaction struct {
	Place
	Producer int64 `json:"producer"`
	Turn     int16 `json:"turn"`
}

// Skipped is the uploader's record of an uncommitted transaction. A restore needs only the map's key.
type Skipped struct {
	End     int64 `json:"end"`               // the offset after its last stored batch
	Outcome byte  `json:"outcome,omitempty"` // as in partlog
}

// GroupPlace names a committed offset.
type GroupPlace struct {
	Group Bytes `json:"group"`
	Place
}

// Offset is a committed offset.
type Offset struct {
	Offset   int64 `json:"offset"`
	Metadata Bytes `json:"metadata,omitempty"`
}

// Bytes need not be UTF-8, so JSON has them in Base64.
type Bytes string

// MarshalText implements encoding.TextMarshaler.
func (b Bytes) MarshalText() ([]byte, error) {
	return base64.StdEncoding.AppendEncode(nil, []byte(b)), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (b *Bytes) UnmarshalText(text []byte) error {
	raw, err := base64.StdEncoding.AppendDecode(nil, text)
	*b = Bytes(raw)
	return err
}

// Whole reports whether a topic can be restored from the point.
func (s *State) Whole(topic uint64) bool {
	t, known := s.Topics[topic]
	for n := range t.Partitions {
		if !s.Partitions[Place{topic, n}].Whole {
			return false
		}
	}
	return known
}

// Complete reports whether every topic is Whole.
func (s *State) Complete() bool {
	for id := range s.Topics {
		if !s.Whole(id) {
			return false
		}
	}
	return true
}
