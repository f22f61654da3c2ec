package standalone

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
)

var errNoDefaults = errors.New("the topics' default configs are not known yet")

// stateCopy is the State as the broker has it.
type stateCopy struct {
	rows    map[string][]byte
	cluster Cluster
	logs    logNotes

	checked        time.Time
	version        uint64 // Node.TopicsVersion at that time
	offsetsChanged bool   // since Cluster.Written
	err            error
}

func loadState(ctx context.Context, b *broker.Admin) (stateCopy, error) {
	rows, err := b.ReadTable(ctx, StateTopic)
	if err != nil {
		return stateCopy{}, err
	}
	s := stateCopy{rows: rows}
	_ = json.Unmarshal(rows[clusterKey], &s.cluster) // a missing or damaged record is written again
	s.logs = loadLogNotes(s.cluster, rows)
	return s, nil
}

// isDue is true soon after a topic has changed. Defaults and terms have no version, so they are compared once in a period.
func (s *stateCopy) isDue(version uint64) bool {
	if version != s.version && s.err == nil {
		return time.Since(s.checked) >= turnEvery/2
	}
	return time.Since(s.checked) >= period
}

// writeState sends only the records that differ.
func (k *Keeper) writeState(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, requestsWithin)
	defer cancel()

	s := &k.copy.state
	version := k.node.TopicsVersion()
	topicsChanged := version != s.version || s.checked.IsZero() || s.err != nil
	s.checked = time.Now()
	s.version = version

	if !s.cluster.KeepsDecisions && k.BeforeOffsets != nil { // it deletes the stored offsets that must not get the stamp
		if s.err = k.BeforeOffsets(ctx); s.err != nil {
			return
		}
	}

	cluster, want := k.readState()
	cluster.KeepsDecisions = true
	cluster.Term = max(cluster.Term, s.cluster.Term)
	cluster.NextProducer = max(cluster.NextProducer, s.cluster.NextProducer)
	cluster.Complete = k.completeAt(ctx, cluster)
	maps.DeleteFunc(s.logs.earlier, func(key string, _ []byte) bool { return want[key] != nil })
	changes := maps.Clone(want)
	maps.DeleteFunc(changes, func(key string, value []byte) bool { return value == nil || bytes.Equal(value, s.rows[key]) })
	k.copy.groups.addRows(s.rows, changes)
	if topicsChanged {
		if s.err = k.addTombstones(ctx, want, changes); s.err != nil {
			return
		}
	}
	s.err = s.write(ctx, k.admins[0], cluster, changes)

	for _, value := range want {
		if value == nil {
			s.err = cmp.Or(s.err, errNoDefaults)
		}
	}
}

func (s *stateCopy) write(ctx context.Context, b *broker.Admin, cluster Cluster, changes map[string][]byte) error {
	cluster.Written = s.cluster.Written
	if len(changes) == 0 && !s.offsetsChanged && bytes.Equal(encode(cluster), s.rows[clusterKey]) {
		return nil
	}

	cluster.Written = time.Now().UTC().Truncate(time.Second)
	changes[clusterKey] = encode(cluster)
	if err := b.WriteTable(ctx, StateTopic, changes); err != nil {
		for key := range changes { // the outcome is unknown, so no value equals the broker's
			s.rows[key] = []byte{}
		}
		return err
	}

	maps.Copy(s.rows, changes)
	maps.DeleteFunc(s.rows, func(_ string, value []byte) bool { return value == nil })
	s.cluster = cluster
	s.offsetsChanged = false
	return nil
}

// readState returns a record for each topic that the broker has. It is nil if the topic's configs are not known yet.
func (k *Keeper) readState() (Cluster, map[string][]byte) {
	var topics []*fsm.CatalogTopic
	var seed fsm.TopicSeed
	cluster := k.node.Cluster()
	k.node.ReadCatalog(func(g *fsm.Group) {
		seed = g.Catalog.TopicSeed
		cluster.NextProducer = g.Catalog.NextProducer()
		for _, n := range g.Catalog.Nodes {
			if n.State != fsm.NodeGone {
				cluster.Members = append(cluster.Members, Member{ID: n.ID, Admin: n.Admin, Raft: n.Raft, Witness: n.Witness})
			}
		}
		for _, t := range g.Catalog.Topics {
			if t.State != fsm.TopicDeleting {
				topics = append(topics, t)
			}
		}
	})
	slices.SortFunc(cluster.Members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })

	logs := &k.copy.state.logs
	reserved := logs.read(k.node)
	rows := make(map[string][]byte, len(topics))
	for _, t := range topics {
		switch r, exists := k.node.Replica(t.ID, t.Config); {
		case exists && r.Config == nil:
			rows[topicPrefix+t.Name] = nil
		case exists:
			id := t.KafkaID(seed)
			uuid := hex.EncodeToString(r.UUID[:])
			rows[topicPrefix+t.Name] = encode(Topic{UUID: uuid, Config: r.Config, Epoch: t.HighestEpoch(0),
				KafkaID: hex.EncodeToString(id[:]), Declared: t.Config, Factor: t.ShownFactor(), Inherited: inherited(k.node.Defaults(), t.Config),
				Reserved: logs.reservedEnds(t, uuid, reserved), Rate: logs.rates[t.ID]})
		}
	}
	return cluster, rows
}

// deleting are the configs that decide which records are deleted.
var deleting = []string{kafkaconfig.CleanupPolicy, kafkaconfig.RetentionMs, kafkaconfig.RetentionBytes, kafkaconfig.MinCompactionLagMs, kafkaconfig.DeleteRetentionMs}

// inherited returns Topic.Inherited. Each topic has its own copy, because a new cluster replaces the cluster's record at once.
func inherited(defaults, own map[string]string) map[string]string {
	all := make(map[string]string)
	for _, name := range deleting {
		if _, isOwn := own[name]; isOwn {
			continue
		}
		if value, known := defaults[name]; known {
			all[name] = value
		}
	}
	return all
}

// addTombstones deletes the records of topics that are gone from the broker. A topic of an earlier cluster keeps its record until
// this cluster adopts it, and gets Topic.Earlier.
func (k *Keeper) addTombstones(ctx context.Context, want, changes map[string][]byte) error {
	others := make(map[string]bool)
	for key := range k.copy.state.rows {
		_, wanted := want[key]
		if name, isTopic := strings.CutPrefix(key, topicPrefix); isTopic && !wanted {
			others[name] = true
		}
	}
	if len(others) == 0 {
		return nil
	}

	topics, err := k.admins[0].Topics(ctx)
	if err != nil {
		return err
	}
	for _, t := range topics {
		key := topicPrefix + t.Name
		if record := k.copy.state.logs.earlier[key]; others[t.Name] && record != nil && !bytes.Equal(record, k.copy.state.rows[key]) {
			changes[key] = record
		}
		delete(others, t.Name)
	}
	for name := range others {
		changes[topicPrefix+name] = nil
	}
	return nil
}
