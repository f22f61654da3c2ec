package standalone

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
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
	topics  topicRecords

	// These sets of keys let a turn avoid a scan of rows.
	unwritten   map[string]bool // topics whose row may differ from the wanted record
	otherTopics map[string]bool // rows of topics for which no record is wanted
	groupKeys   map[string]bool // rows of groups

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
	s := stateCopy{rows: make(map[string][]byte, len(rows)), topics: newTopicRecords(),
		unwritten: make(map[string]bool), otherTopics: make(map[string]bool), groupKeys: make(map[string]bool)}
	for key, value := range rows {
		s.setRow(key, value)
	}
	_ = json.Unmarshal(rows[clusterKey], &s.cluster) // a missing or damaged record is written again
	s.logs = loadLogNotes(s.cluster, rows)
	return s, nil
}

// setRow notes what the broker has for a key. A nil value deletes the row.
func (s *stateCopy) setRow(key string, value []byte) {
	if value == nil {
		delete(s.rows, key)
	} else {
		s.rows[key] = value
	}
	s.classify(key)
}

// classify keeps otherTopics and groupKeys up to date, after a row or a wanted record has changed.
func (s *stateCopy) classify(key string) {
	delete(s.otherTopics, key)
	delete(s.groupKeys, key)
	_, wanted := s.topics.want[key]
	switch {
	case s.rows[key] == nil, wanted:
	case strings.HasPrefix(key, topicPrefix):
		s.otherTopics[key] = true
	case strings.HasPrefix(key, groupPrefix):
		s.groupKeys[key] = true
	}
}

// topicChanges returns the topics' records that differ from the broker's rows, and whether any topic has changed since the last call.
func (s *stateCopy) topicChanges(node Node) (changes map[string][]byte, topicsChanged bool) {
	keys, topicsChanged := s.topics.update(node, &s.logs)
	for _, key := range keys {
		s.classify(key)
		s.unwritten[key] = true
		if s.topics.want[key] != nil {
			delete(s.logs.earlier, key)
		}
	}

	changes = make(map[string][]byte)
	for key := range s.unwritten {
		if value := s.topics.want[key]; value != nil && !bytes.Equal(value, s.rows[key]) {
			changes[key] = value
		}
	}
	// The map is replaced because a Go map keeps its largest size, which every iteration would then pay for.
	s.unwritten = make(map[string]bool, len(changes))
	for key := range changes {
		s.unwritten[key] = true
	}
	return changes, topicsChanged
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
	checksOthers := version != s.version || s.checked.IsZero() || s.err != nil
	s.checked = time.Now()
	s.version = version

	if !s.cluster.KeepsDecisions && k.BeforeOffsets != nil { // it deletes the stored offsets that must not get the stamp
		s.err = k.BeforeOffsets(ctx)
		if s.err != nil {
			return
		}
	}

	cluster := k.readCluster()
	cluster.KeepsDecisions = true
	cluster.Term = max(cluster.Term, s.cluster.Term)
	cluster.NextProducer = max(cluster.NextProducer, s.cluster.NextProducer)
	cluster.Complete = k.completeAt(ctx, cluster)
	changes, topicsChanged := s.topicChanges(k.node)
	k.copy.groups.addRows(s, changes)
	if checksOthers || topicsChanged {
		s.err = s.addTombstones(ctx, k.admins[0], changes)
		if s.err != nil {
			return
		}
	}
	s.err = s.write(ctx, k.admins[0], cluster, changes)
	if len(s.topics.unknown) > 0 {
		s.err = cmp.Or(s.err, errNoDefaults)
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
			s.setRow(key, []byte{})
		}
		return err
	}

	for key, value := range changes {
		s.setRow(key, value)
	}
	s.cluster = cluster
	s.offsetsChanged = false
	return nil
}

func (k *Keeper) readCluster() Cluster {
	cluster := k.node.Cluster()
	k.node.ReadCatalog(func(g *fsm.Group) {
		cluster.NextProducer = g.Catalog.NextProducer()
		for _, n := range g.Catalog.Nodes {
			if n.State != fsm.NodeGone {
				cluster.Members = append(cluster.Members, Member{ID: n.ID, Admin: n.Admin, Raft: n.Raft, Witness: n.Witness})
			}
		}
	})
	slices.SortFunc(cluster.Members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return cluster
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
func (s *stateCopy) addTombstones(ctx context.Context, b *broker.Admin, changes map[string][]byte) error {
	var names []string
	for key := range s.otherTopics {
		names = append(names, strings.TrimPrefix(key, topicPrefix))
	}
	exists, err := existingTopics(ctx, b, names)
	if err != nil {
		return err
	}

	for _, name := range names {
		key := topicPrefix + name
		if !exists[name] {
			changes[key] = nil
		} else if record := s.logs.earlier[key]; record != nil && !bytes.Equal(record, s.rows[key]) {
			changes[key] = record
		}
	}
	return nil
}

// maxLookups is the most topics that are looked up one by one. For more, one list of all the broker's topics is cheaper.
const maxLookups = 16

// existingTopics returns a set that says for each of the names whether the broker has the topic.
func existingTopics(ctx context.Context, b *broker.Admin, names []string) (map[string]bool, error) {
	exists := make(map[string]bool)
	if len(names) > maxLookups {
		topics, err := b.Topics(ctx)
		for _, t := range topics {
			exists[t.Name] = true
		}
		return exists, err
	}

	for _, name := range names {
		_, err := b.Topic(ctx, name)
		if err != nil && !errors.Is(err, broker.ErrNoTopic) {
			return nil, err
		}
		exists[name] = err == nil
	}
	return exists, nil
}
