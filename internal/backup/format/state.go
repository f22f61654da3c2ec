package format

import (
	"encoding/base64"
	"maps"
	"slices"

	"lockstep/kafkawire"
)

// State is what a point says of its cluster. The batches are in the frames of its objects.
type State struct {
	Cluster    Cluster
	Topics     map[uint64]Topic // by the catalog's id
	Partitions map[Place]Partition
	// Skipped are the transactions that have stored batches, and whose commit the point does not have.
	Skipped map[Transaction]Skipped
	Offsets map[GroupPlace]Offset
	ACLs    map[kafkawire.ACL]bool
	Quotas  map[kafkawire.Quota]float64
	Users   map[kafkawire.User]Bytes // encrypted with scram.key_file

	ShareOffsets map[GroupPlace]int64 // start offsets of share groups; -1: not decided yet
	GroupConfigs map[Bytes]map[string]string
}

// Cluster is what belongs to no topic.
type Cluster struct {
	Recovery     int16             `json:"recovery,omitempty"`
	Version      uint64            `json:"version"` // of the catalog
	NextProducer int64             `json:"next_producer"`
	Defaults     map[string]string `json:"defaults,omitempty"` // of topics' configs
}

func (c Cluster) equal(o Cluster) bool {
	return c.Recovery == o.Recovery && c.Version == o.Version && c.NextProducer == o.NextProducer && maps.Equal(c.Defaults, o.Defaults)
}

// Topic is a topic that clients could see.
type Topic struct {
	Name       string            `json:"name"`
	Partitions int32             `json:"partitions"`
	Config     map[string]string `json:"config,omitempty"`
	Epochs     []int32           `json:"epochs,omitempty"` // the leader epochs that clients saw
}

func (t Topic) equal(o Topic) bool {
	return t.Name == o.Name && t.Partitions == o.Partitions && maps.Equal(t.Config, o.Config) && slices.Equal(t.Epochs, o.Epochs)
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
	// Whole says that the stored batches of Run are the log from Start to End.
	Whole bool `json:"whole,omitempty"`
	// Run counts how often the log was read from its start again. Batches of other runs do not count.
	Run    uint64 `json:"run,omitempty"`
	Stored int64  `json:"stored,omitempty"` // the next offset to read

	// The rest is for the next uploader.
	Hash     uint64 `json:"hash,omitempty"` // at Stored, if Hashed
	Hashed   bool   `json:"hashed,omitempty"`
	WasWhole bool   `json:"was_whole,omitempty"` // at some point of this run
}

// Transaction names a transaction within a partition, as its batches do.
type Transaction struct {
	Place
	Producer int64 `json:"producer"`
	Turn     int16 `json:"turn"`
}

// Skipped is what the uploader has seen of a transaction that is not committed at the point. No restore needs it.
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

// Complete reports whether every topic can.
func (s *State) Complete() bool {
	for id := range s.Topics {
		if !s.Whole(id) {
			return false
		}
	}
	return true
}
