package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/kafkaconfig/topicsettings"
	"lockstep/internal/sys/progress"
)

// Plan is what a restore will do. The node keeps it in data_dir until it is done.
type Plan struct {
	ID      string    `json:"id"`
	Node    int32     `json:"node"`
	Request Request   `json:"order"`
	Point   string    `json:"point"` // the name of its object
	Time    time.Time `json:"time"`
	Topics  []Topic   `json:"topics"`
	Bytes   int64     `json:"bytes"` // of the records
	// Kept are the point's topics that an earlier restore has finished.
	Kept []string `json:"kept_topics,omitempty"`
	// Served are the finished topics, which are not restored again if a client deletes them. Only the restore's goroutine uses
	// it.
	Served []string `json:"served,omitempty"`
	// Gaps are the unreadable objects that the operator accepted, or that the restore does not need.
	Gaps []archive.Gap `json:"gaps,omitempty"`

	Cost

	// How many of each the point has.
	ACLs   int    `json:"acls"`
	Quotas int    `json:"quotas"`
	Users  int    `json:"users"`
	Rules  *Rules `json:"rules,omitempty"`

	Warnings []string `json:"warnings,omitempty"`
}

// Cost estimates space and time, including the padding of offsets without a record.
type Cost struct {
	Space int64 `json:"space"` // on each broker
	// Room is the free space above disk.reserve on the fullest broker, -1 if unknown.
	Room     int64 `json:"room"`
	TooLarge bool  `json:"too_large,omitempty"` // so the plan is refused
	// Compactable is the part of Space that Request.Compact would lessen.
	Compactable int64 `json:"compactable_bytes,omitempty"`
	// Seconds pass until the last topic is served, and CopySeconds more until every broker has it.
	Seconds     float64 `json:"seconds"`
	CopySeconds float64 `json:"copy_seconds"`
	// Segments says that the restoring node writes segment files, and CopySegments that all others do. If the restore goes the
	// other way, its goroutine changes Segments.
	Segments     bool `json:"segments,omitempty"`
	CopySegments bool `json:"copy_segments,omitempty"`
}

// Topic is one topic of a plan.
type Topic struct {
	ID         uint64            `json:"id"`   // in the backup
	Name       string            `json:"name"` // after the restore
	Partitions int32             `json:"partitions"`
	Offsets    int64             `json:"offsets"`
	Bytes      int64             `json:"bytes"`
	Fillers    int64             `json:"fillers"`       // about how many offsets get no record
	Expired    int64             `json:"expired_bytes"` // about what retention deletes at once
	Groups     int               `json:"groups"`
	Config     map[string]string `json:"config,omitempty"`
	// Compact says that it gets only the last record of each key. Bytes is then without the Superseded ones.
	Compact    bool  `json:"compact,omitempty"`
	Superseded int64 `json:"superseded_bytes,omitempty"`
	// Batches is an estimate, 0 for a small topic.
	Batches int64 `json:"batches,omitempty"`
	// FileFillers are those of Fillers that segment files need too; see keepsGaps.
	FileFillers int64 `json:"fillers_in_segments,omitempty"`
	// Reread is how much more than once the backup is read for segment files.
	Reread int64 `json:"reread_bytes,omitempty"`
}

func (t Topic) place(partition int32) format.Place {
	return format.Place{Topic: t.ID, Partition: partition}
}

func (p *Plan) names() []string { return namesOf(p.Topics) }

var errEmpty = errors.New("there is nothing to restore: the point has no complete topic, and no access rule that is missing from " +
	"the cluster; --at takes an earlier point, and lockstep backup list --topic NAME shows when a topic was deleted")

// empty reports whether the plan would change nothing.
func (p *Plan) empty() bool {
	if p.Rules == nil { // an older node does not say which of them return
		return len(p.Topics)+p.ACLs+p.Quotas+p.Users == 0
	}
	return len(p.Topics)+len(p.Rules.Return) == 0
}

// pending returns the topics that are not Served.
func (p *Plan) pending() []Topic {
	return slices.DeleteFunc(slices.Clone(p.Topics), func(t Topic) bool {
		_, served := slices.BinarySearch(p.Served, t.Name)
		return served
	})
}

// total is the byte count at 100% progress.
func (p *Plan) total() int64 { return spaceOf(p.Topics, p.Segments) }

func namesOf(topics []Topic) (names []string) {
	for _, t := range topics {
		names = append(names, t.Name)
	}
	return names
}

// Setting describes the cluster that a restore goes into.
type Setting struct {
	Folder   string            // the cluster's own, in the store
	Defaults map[string]string // of topics' configs
	Now      time.Time
	Spool    int64 // a Raft group's part of recovery.spool_bytes, on this node

	Room   int64 // as in Cost
	RoomOf int32 // the node of that broker

	OtherBrokers bool
	CopyRate     int64 // recovery.copy_bytes_per_second

	Segments, CopySegments bool // as in Cost

	adopted map[string]adoptedTopic // see clusterNow
}

// MakePlan reads the store, and changes nothing.
func MakePlan(ctx context.Context, a *archive.Archive, o Request, here Setting) (*Plan, *format.State, error) {
	chosen, err := choose(ctx, a, o, here.Folder)
	if err != nil {
		return nil, nil, err
	}
	chain, state, id := chosen.Chain, chosen.State, chosen.Topic
	last := chain[len(chain)-1]
	p := &Plan{ID: strconv.FormatUint(format.NewID(), 16), Request: o, Point: last.String(), Time: last.Time(), Cost: Cost{Room: here.Room}}
	p.Gaps, p.Warnings = chosen.Gaps, chosen.Notes
	ids := []uint64{id}
	if o.Topic == "" {
		ids, p.ACLs, p.Quotas = slices.Sorted(maps.Keys(state.Topics)), len(state.ACLs), len(state.Quotas)
		if !o.WithoutUsers {
			p.Users = len(state.Users)
		}
		if ids, err = p.keep(state, ids, here.adopted); err != nil {
			return nil, nil, err
		}
	}
	p.addTopics(state, ids, here.Defaults)
	p.pinCompaction(here)
	if err := p.measure(ctx, a, chain, state, here); err != nil {
		return nil, nil, err
	}
	if err := p.compact(ctx, a, chain, state, here); err != nil {
		return nil, nil, err
	}
	p.count(state, here)
	p.warn(here)
	return p, state, nil
}

// intoEmpty reports whether the plan needs a cluster without topics.
func (p *Plan) intoEmpty() bool {
	return p.Request.Topic == "" && (len(p.Kept) == 0 || len(p.Topics) == 0)
}

// readers returns the groups of each topic.
func readers(s *format.State) map[uint64]map[format.Bytes]bool {
	groups := make(map[uint64]map[format.Bytes]bool)
	for _, at := range slices.AppendSeq(slices.Collect(maps.Keys(s.Offsets)), maps.Keys(s.ShareOffsets)) {
		if groups[at.Topic] == nil {
			groups[at.Topic] = make(map[format.Bytes]bool)
		}
		groups[at.Topic][at.Group] = true
	}
	return groups
}

func (p *Plan) addTopics(s *format.State, ids []uint64, defaults map[string]string) {
	groups := readers(s)
	// A default that differs in this cluster becomes the topic's own config.
	differ, _ := topicsettings.Adoptable(s.Cluster.Defaults)
	maps.DeleteFunc(differ, func(name, value string) bool { return defaults[name] == value })
	for _, id := range ids {
		was := s.Topics[id]
		if !s.Whole(id) {
			p.Warnings = append(p.Warnings, fmt.Sprintf("topic %s is left out, because this point is missing part of it: restore --topic "+
				"uses the topic's own last point", was.Name))
			continue
		}
		config := maps.Clone(differ)
		for name := range synonyms.ForKafka4(was.Config) {
			delete(config, name) // a default must not override the topic's own limit of timestamps
		}
		maps.Copy(config, was.Config)
		maps.Copy(config, p.Request.Config)
		if _, set := p.Request.Config[kafkaconfig.CleanupPolicy]; set {
			delete(config, kafkaconfig.InheritedPolicy)
		}
		config, dropped := topicsettings.Adoptable(config)
		t := Topic{ID: id, Name: cmp.Or(p.Request.As, was.Name), Partitions: was.Partitions, Groups: len(groups[id]), Config: config}
		if len(dropped) > 0 {
			p.Warnings = append(p.Warnings, fmt.Sprintf("topic %s loses configs that this cluster cannot keep: %s", t.Name, strings.Join(dropped, ", ")))
		}
		for n := range t.Partitions {
			part := s.Partitions[format.Place{Topic: id, Partition: n}]
			t.Offsets += part.End - part.Start
		}
		p.Topics = append(p.Topics, t)
	}
}

// pinCompaction makes a default of compaction the topics' own config, as an adoption does, so that their files may have gaps.
func (p *Plan) pinCompaction(here Setting) {
	if !here.Segments || !broker.NamesCompact(here.Defaults) {
		return
	}

	policy := here.Defaults[kafkaconfig.CleanupPolicy]
	for i := range p.Topics {
		if _, own := p.Topics[i].Config[kafkaconfig.CleanupPolicy]; own {
			continue
		}

		config := map[string]string{kafkaconfig.CleanupPolicy: policy, kafkaconfig.InheritedPolicy: policy}
		maps.Copy(config, p.Topics[i].Config)
		p.Topics[i].Config = config
	}
}

// measure estimates each topic's total and already expired bytes from the objects' headers.
func (p *Plan) measure(ctx context.Context, a *archive.Archive, chain []archive.Point, s *format.State, here Setting) error {
	topics := make(map[uint64]*Topic)
	for i := range p.Topics {
		topics[p.Topics[i].ID] = &p.Topics[i]
	}

	samples, point := make(map[*Topic]sample), -1
	for o, err := range a.Objects(ctx, chain) {
		point++
		if err != nil {
			return fmt.Errorf("%w; lockstep backup verify says which points are left, and --at takes one", err)
		}
		needed := needs(o, s, func(at format.Place) int64 { return s.Partitions[at].Start })
		reads := readsOf(o, s)
		for i, f := range o.Frames {
			t := topics[f.Topic]
			if t == nil || !needed[f.Topic] {
				continue
			}
			t.Bytes, p.Bytes = t.Bytes+f.Bytes, p.Bytes+f.Bytes
			t.Reread += (reads[f.Topic] - 1) * f.Bytes
			if f.Bytes > samples[t].bytes {
				samples[t] = sample{chain[point], i, f.Bytes}
			}
			if ms := t.retention(kafkaconfig.RetentionMs, here); ms >= 0 && f.NewestMs > 0 && f.NewestMs < here.Now.UnixMilli()-ms {
				t.Expired += f.Bytes
			}
		}
	}

	countBatches(ctx, a, samples)
	return nil
}

// retention returns a limit of the restored topic, -1 if it has none.
func (t *Topic) retention(name string, here Setting) int64 {
	limit, err := strconv.ParseInt(strings.TrimSpace(cmp.Or(t.Config[name], here.Defaults[name])), 10, 64)
	if err != nil || !strings.Contains(cmp.Or(t.Config[kafkaconfig.CleanupPolicy], here.Defaults[kafkaconfig.CleanupPolicy]), "delete") {
		return -1
	}
	return limit
}

func (p *Plan) warn(here Setting) {
	var expired int64
	for i := range p.Topics {
		t := &p.Topics[i]
		if each := t.retention(kafkaconfig.RetentionBytes, here); each >= 0 && each < t.Bytes/int64(t.Partitions) {
			t.Expired = max(t.Expired, t.Bytes-each*int64(t.Partitions))
		}
		expired += t.Expired
	}
	if expired > 0 {
		p.Warnings = append(p.Warnings, fmt.Sprintf("retention will delete about %s at once: --topic-config retention.ms=-1 and --topic-config retention.bytes=-1 keep it", progress.Bytes(expired)))
	}
	if p.CopySeconds > longAfter.Seconds() {
		p.Warnings = append(p.Warnings, fmt.Sprintf("the restored records are on one broker for about %s, until the others have copied them; "+
			"if the restored topics get more than about %s meanwhile (recovery.spool_bytes), their producers wait for the copy; other topics do not",
			progress.Estimate(p.CopySeconds), progress.Bytes(here.Spool)))
	}
	if p.Request.As == "" && p.Request.SkipOffsets == 0 {
		p.Warnings = append(p.Warnings, "offsets beyond the restore point are assigned again: restart the clients that still use these topics, "+
			"and pass --skip-offsets if one keeps its position outside Kafka")
	}
}
