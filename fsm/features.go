package fsm

import (
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A build stops at a command or a field that it does not know. So a new command or field is
// only proposed once the catalog's feature level says that every member knows it. The
// catalog's leader raises the level when all members have announced a build that knows the
// next one.

// FeatureLevel is the newest feature level that this build knows. Builds that announce none
// know level 0. Raise it with the first command or field that builds of the level before
// cannot read.
//
//	1  topic ids; the replicas that clients see; names of deleted topics
//	2  the catalog's leader coordinates consumer groups
//	3  members of consumer groups may use the consumer protocol
//	4  SCRAM users; idle producers are dropped; every node enforces ACLs that name a host
//	5  partitions remember the age and the size of their logs; producers go on after a refused first batch
//	6  small batches are merged
//	7  transactions
//	8  a witness, and nodes that are excused; the brokers' own topics, a takeover, committed leader epochs
//	9  destructive actions need a quorum; drained nodes; share groups; cluster-wide defaults; accepted losses;
//	   the key of the hashes that nodes show; merged batches in every framing; group configs;
//	   a producer continues after its transaction's timeout; a running group may change its protocol
//	10 the catalog keeps the offsets whose loss was accepted, and the notes of the backup;
//	   offsets are adopted in parts; a restore keeps users and quotas; streams groups; deleted offsets are remembered
//	11 the catalog says whether brokers must have an authorizer; idle producers are evicted to free memory
//	   share-partitions keep track of dead letters;
//	   reassignments; topics keep the configs of Kafka 3;
//	   static members of streams groups; a migration chooses its topic ids
//	12 two nodes may join a single member at the same time; a recovery reconciles the catalog with the groups;
//	   a majority confirms each change of a topic; consumers may use topic ids;
//	   a log with the offset gaps of lockstep leave can be adopted
//	13 leader epochs rise; the catalog keeps the ids and leader epochs of deleted topics;
//	   a consumer group remembers the clients that a recovery has removed;
//	   a node that enlarges the cluster differs from one that replaces a member; no node votes to truncate a certain batch
//	14 a recovery leaves a gap in the offsets;
//	   a deleted ACL, quota or user is remembered until every broker has deleted it;
//	   a new topic begins at leader epoch 1;
//	   the catalog keeps the log end offsets of deleted topics, and the restore point of a restored topic;
//	   a cluster of one adopts a quarantined topic again
//	15 a gap in the offsets is reserved until a batch follows it;
//	   producer ids follow the clock; the catalog keeps the members' bans;
//	   every producer may use the second transaction protocol
const FeatureLevel = 15

// MinServingLevel is the feature level of the previous release, 1.5.0. A node serves no client and changes nothing but the
// membership until the catalog has reached it. Lower levels occur while a new cluster starts, and in the stored logs and snapshots of
// earlier releases, so only this package distinguishes them.
const MinServingLevel = 14

// CertainLevel is the feature level from which a leader may mark batches as certain, and acknowledge them at their commit.
const CertainLevel = 13

// MajorityLevel is the feature level from which destructive actions need a quorum.
const MajorityLevel = 9

// LostRangesLevel is the feature level from which the catalog keeps the offsets whose loss was accepted.
const LostRangesLevel = 10

// RaiseFeatureLevel raises the catalog's feature level. The level is never lowered.
type RaiseFeatureLevel struct {
	Level int `json:"level"`
	// Seed becomes the catalog's seed if it has none yet.
	Seed TopicSeed `json:"seed,omitempty"`
	// HashKey becomes the catalog's key if it has none yet. From MajorityLevel on.
	HashKey string `json:"hash_key,omitempty"`
}

// TopicSeed is part of the topic ids that clients see. It is random, so that a cluster that
// is built again has other topic ids. 0 means that topics have no ids yet.
type TopicSeed uint64

// maxTopicSeed keeps topic ids from beginning with a dash in the notation of Kafka's tools,
// which would read such an id as an option.
const maxTopicSeed = 1<<63 - 1

// ID returns the id that clients see for a topic of the catalog. It is all zeros only
// without a seed.
func (s TopicSeed) ID(topic uint64) (id [16]byte) {
	if s != 0 {
		binary.BigEndian.PutUint64(id[:8], uint64(s))
		binary.BigEndian.PutUint64(id[8:], topic)
	}
	return id
}

// Topic is the inverse of ID. It returns 0 for ids of other clusters.
func (s TopicSeed) Topic(id [16]byte) uint64 {
	if s == 0 || binary.BigEndian.Uint64(id[:8]) != uint64(s) {
		return 0
	}
	return binary.BigEndian.Uint64(id[8:])
}

// decodeRaise reads a RaiseFeatureLevel. It checks the level first, because a newer build
// may have added fields.
func decodeRaise(body []byte) (any, error) {
	var level struct{ Level int }
	if json.Unmarshal(body, &level) == nil && level.Level > FeatureLevel {
		return nil, fmt.Errorf("feature level %d, this build knows %d: %w", level.Level, FeatureLevel, ErrUnknownCommand)
	}
	v := new(RaiseFeatureLevel)
	return v, decodeControl(body, v)
}

func (c *Catalog) raiseFeatureLevel(a *RaiseFeatureLevel) (Result, bool) {
	if a.Level <= c.FeatureLevel {
		return Result{}, false
	}
	seed := c.TopicSeed
	if seed == 0 {
		seed = a.Seed
	}
	if seed == 0 || seed > maxTopicSeed {
		return rejected(kerr.InvalidRequest.Code, "feature level %d needs a seed of 63 bits for topic ids", a.Level), false
	}
	c.Adoption.Done = c.Adoption.Done || a.Level >= WitnessLevel && len(c.Topics) > 0 // upgrades must not stall clients
	c.Adoption.Upgraded = a.Level >= WitnessLevel && c.Upgraded()
	c.FeatureLevel = a.Level
	c.TopicSeed = seed
	if a.Level >= MajorityLevel && c.HashKey == "" {
		c.HashKey = a.HashKey
	}
	if a.Level >= CoordinatorLevel && c.entry.term == 0 {
		c.Consumers.ForgetGroups() // a state machine that tracks only partitions no longer needs consumer groups
	}
	return Result{}, true
}
