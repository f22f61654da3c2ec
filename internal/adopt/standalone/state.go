package standalone

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"lockstep/internal/adopt/decisions"
	"lockstep/internal/broker"
)

// StateTopic is the table that holds a State. Its values are JSON. Readers skip the keys and fields that they do not know.
const StateTopic = decisions.Topic

const (
	clusterKey  = decisions.ClusterKey
	topicPrefix = "topic/"
)

// ErrNoState says that no node has written a State to the broker, or that it was deleted when the node left.
var ErrNoState = errors.New("the broker has no state from a node")

// State is what a node has noted on its broker.
type State struct {
	Cluster
	Topics map[string]Topic // by name
	Groups map[string]Group // by name, which is shortened if it is very long
	// Decisions has the transactions whose markers or offsets the broker may lack. Release 1.5.0 has stored none.
	Decisions decisions.Table
}

// Cluster describes the cluster as the node last saw it.
type Cluster struct {
	ID      string   `json:"id"`
	Node    int32    `json:"node"`
	Members []Member `json:"members"` // by id, including this node
	// Term is the highest term of any Raft group, in this cluster or an earlier one on this broker.
	Term uint64 `json:"term"`
	// NextProducer is above the producer ids that these clusters have given out.
	NextProducer int64 `json:"next_producer,omitempty"`
	// Incomplete says what the broker lacked, to follow the words "the broker". It is empty if it lacked nothing.
	Incomplete string `json:"incomplete,omitempty"`
	// Written is when the node last noted a change of the state or of a committed offset. It does not advance in an idle cluster.
	Written time.Time `json:"written,omitzero"`
	// Complete is the last time at which the broker lacked nothing. It is noted only if the cluster has other brokers.
	Complete time.Time `json:"complete,omitzero"`
	decisions.Stamp
}

// Member is a node of the cluster.
type Member struct {
	ID      int32  `json:"id"`
	Admin   string `json:"admin,omitempty"` // as the catalog has it
	Raft    string `json:"raft,omitempty"`
	Witness bool   `json:"witness,omitempty"`
}

// Topic describes one of the cluster's topics.
type Topic struct {
	// UUID is the id of the broker's topic in hexadecimal, all zeros if the broker has no topic ids.
	UUID string `json:"uuid"`
	// Config is what the topic has on a broker without a node.
	Config map[string]string `json:"config,omitempty"`
	// Epoch is the highest leader epoch of its partitions, without the term of their Raft groups.
	Epoch int32 `json:"epoch"`

	// A new cluster gives the topic the following, which the catalog has.
	KafkaID  string            `json:"kafka_id,omitempty"` // the id that clients know, in hexadecimal
	Declared map[string]string `json:"declared,omitempty"` // its own configs
	Factor   int32             `json:"factor,omitempty"`   // the replication factor that clients see; 0: all nodes
	// Inherited has the cluster's defaults that decide which of its records are deleted.
	Inherited map[string]string `json:"inherited,omitempty"`

	// Reserved is fsm.Partition.ReservedEnd, by partition. It may be shorter than the topic.
	Reserved []int64 `json:"reserved,omitempty"`
	// Rate is the peak of its busiest partition in offsets per second, or 0 if that is slow. It is rounded up to a power of two, so
	// that the record rarely changes.
	Rate float64 `json:"rate,omitempty"`
	// Earlier is set by a new cluster that has not adopted the topic, because it replaces the earlier cluster's record at once.
	Earlier *Completeness `json:"earlier,omitempty"`
}

// TopicOf returns what is noted about a topic of the broker. An earlier topic with the same name does not count.
func (s State) TopicOf(info broker.TopicInfo) (Topic, bool) {
	t, noted := s.Topics[info.Name]
	if !noted || t.UUID != hex.EncodeToString(info.UUID[:]) {
		return Topic{}, false
	}
	return t, true
}

// TableReader is the part of broker.Admin that Read needs.
type TableReader interface {
	ReadTable(ctx context.Context, topic string) (map[string][]byte, error)
}

// Read returns the state of a broker, or ErrNoState.
func Read(ctx context.Context, b TableReader) (State, error) {
	rows, err := b.ReadTable(ctx, StateTopic)
	if err != nil {
		return State{}, err
	}
	return decode(rows)
}

func decode(rows map[string][]byte) (State, error) {
	if rows[clusterKey] == nil {
		return State{}, ErrNoState
	}

	table, key, err := decisions.Decode(rows)
	if err != nil {
		return State{}, damaged(key, err)
	}
	s := State{Topics: make(map[string]Topic), Decisions: table}
	if err := json.Unmarshal(rows[clusterKey], &s.Cluster); err != nil {
		return State{}, damaged(clusterKey, err)
	}
	for key, value := range rows {
		name, isTopic := strings.CutPrefix(key, topicPrefix)
		if !isTopic {
			continue
		}
		var t Topic
		if err := json.Unmarshal(value, &t); err != nil {
			return State{}, damaged(key, err)
		}
		s.Topics[name] = t
	}

	s.Groups, err = decodeGroups(rows)
	return s, err
}

func damaged(key string, cause error) error {
	return fmt.Errorf("the record %.300q in the broker's topic %s is damaged: %w; restart the node, which writes it again, or "+
		"delete that topic on the broker", key, StateTopic, cause)
}

func encode(value any) []byte {
	raw, _ := json.Marshal(value) // plain data always marshals
	return raw
}

// Forget deletes the state, which would be outdated once the broker has served clients itself. No node may run on the broker.
func Forget(ctx context.Context, b *broker.Admin) error {
	rows, err := b.ReadTable(ctx, StateTopic)
	if err != nil {
		return err
	}
	// Tombstones also work on a broker that deletes no topics.
	for key := range rows {
		rows[key] = nil
	}
	if err := b.WriteTable(ctx, StateTopic, rows); err != nil {
		return err
	}
	if err := b.DropScratch(ctx, StateTopic); err != nil && !broker.IsPermanent(err) && !errors.Is(err, broker.ErrNoTopic) {
		return fmt.Errorf("delete topic %s: %w", StateTopic, err)
	}
	return nil
}
