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

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/sys/progress"
	"lockstep/proxy/topicsettings"
)

// Plan describes what a restore will do. The node keeps it in data_dir until the restore has ended.
type Plan struct {
	ID      string    `json:"id"`
	Node    int32     `json:"node"`
	Request Request   `json:"order"`
	Point   string    `json:"point"` // the object name of the restore point
	Time    time.Time `json:"time"`
	Topics  []Topic   `json:"topics"`
	Bytes   int64     `json:"bytes"` // the total size of the records
	// KeptTopics are the point's topics that an earlier restore has finished.
	KeptTopics []string `json:"kept_topics,omitempty"`
	// FinishedTopics are the topics that this restore has finished. They are not restored again if a client deletes them. Only
	// the restore's goroutine uses this field.
	FinishedTopics []string `json:"served,omitempty"`
	// Gaps are the unreadable objects that the operator accepted, or that the restore does not need.
	Gaps []archive.Gap `json:"gaps,omitempty"`

	// Merge is set if records that were written after the restore point stay in the topic.
	Merge *Merge `json:"merge,omitempty"`
	// AlreadyRestored means that there is nothing to do, because an earlier restore of the topic has finished.
	AlreadyRestored bool `json:"already_restored,omitempty"`
	// Excluded are the topics that backup.exclude has left out of the point. Only a plan for all topics has them.
	Excluded []string `json:"excluded_topics,omitempty"`

	Cost
	OffsetGap GapSummary `json:"offset_gap,omitzero"`
	// Exposure, if set, is why the plan is refused: the topics would lose the protection of their ACLs.
	Exposure string `json:"exposure,omitempty"`

	// The numbers of ACLs, quotas and users in the restore point.
	ACLs   int         `json:"acls"`
	Quotas int         `json:"quotas"`
	Users  int         `json:"users"`
	Rules  *RuleReport `json:"rules,omitempty"`

	Warnings []string `json:"warnings,omitempty"`
}

// Cost estimates space and time, including the padding of offsets without a record.
type Cost struct {
	Space int64 `json:"space"` // the bytes that each broker needs
	// FreeSpace is the free space above disk.reserve on the fullest broker, -1 if unknown.
	FreeSpace int64 `json:"room"`
	TooLarge  bool  `json:"too_large,omitempty"` // Space exceeds FreeSpace, so the plan is refused
	// CompactableBytes is the part of Space that belongs to compacted topics, and that Request.Compact could reduce.
	CompactableBytes int64 `json:"compactable_bytes,omitempty"`
	// Seconds is the time until the last topic is served. CopySeconds is the additional time until every broker has it.
	Seconds     float64 `json:"seconds"`
	CopySeconds float64 `json:"copy_seconds"`
	// Segments means that the restoring node writes segment files, and CopySegments that all other nodes do. The restore's
	// goroutine updates Segments if it ends up using the other method.
	Segments     bool `json:"segments,omitempty"`
	CopySegments bool `json:"copy_segments,omitempty"`
}

// Topic is one topic of a plan.
type Topic struct {
	ID           uint64            `json:"id"`   // the topic's id in the backup
	Name         string            `json:"name"` // its name after the restore
	Partitions   int32             `json:"partitions"`
	Offsets      int64             `json:"offsets"`
	Bytes        int64             `json:"bytes"`
	Fillers      int64             `json:"fillers"`       // estimated number of offsets without a record
	ExpiredBytes int64             `json:"expired_bytes"` // an estimate of what retention deletes at once
	Groups       int               `json:"groups"`
	Config       map[string]string `json:"config,omitempty"`
	// Compact means that only the last record of each key is restored. Bytes then excludes SupersededBytes.
	Compact         bool  `json:"compact,omitempty"`
	SupersededBytes int64 `json:"superseded_bytes,omitempty"`
	// Batches is the estimated number of batches, or 0 if the topic was not sampled.
	Batches int64 `json:"batches,omitempty"`
	// FileFillers is the part of Fillers that is also needed in segment files; see keepsGaps.
	FileFillers int64 `json:"fillers_in_segments,omitempty"`
	// RereadBytes is the number of bytes that are read repeatedly to write segment files; see maxOpenLogs.
	RereadBytes int64 `json:"reread_bytes,omitempty"`
	// Skipped is the number of offsets that each partition leaves unused after the restore point's log end. nil means none.
	Skipped []int64 `json:"skipped,omitempty"`
	// FirstNewOffsets are the offsets of the partitions' next records, for the operator. A stored plan may lack them.
	FirstNewOffsets []int64 `json:"first_new_offsets,omitempty"`
}

func (t Topic) tp(partition int32) format.TP {
	return format.TP{Topic: t.ID, Partition: partition}
}

func (p *Plan) names() []string { return namesOf(p.Topics) }

// freeNames returns the names that no topic may have when the restore begins.
func (p *Plan) freeNames() []string {
	if p.Merge != nil && p.Merge.InUse != 0 {
		return nil
	}
	return p.names()
}

// clone copies the parts of a plan that a running restore changes.
func (p *Plan) clone() *Plan {
	c := *p
	c.Topics = slices.Clone(p.Topics)
	if p.Merge != nil {
		c.Merge = new(*p.Merge)
	}
	return &c
}

var errEmpty = errors.New("there is nothing to restore: the restore point has no complete topic, and no access rule that is missing from " +
	"the cluster; --at takes an earlier point, and lockstep backup list --topic NAME shows when a topic was deleted")

// empty reports whether the plan would change nothing.
func (p *Plan) empty() bool {
	if p.Rules == nil { // an earlier release has stored the plan
		return len(p.Topics)+p.ACLs+p.Quotas+p.Users == 0
	}
	return len(p.Topics)+len(p.Rules.Restored) == 0
}

// pending returns the topics that are not in FinishedTopics.
func (p *Plan) pending() []Topic {
	return slices.DeleteFunc(slices.Clone(p.Topics), func(t Topic) bool {
		_, served := slices.BinarySearch(p.FinishedTopics, t.Name)
		return served
	})
}

// totalBytes is the value of Progress.Bytes when the restore is finished.
func (p *Plan) totalBytes() int64 { return spaceOf(p.Topics, p.Segments) }

func namesOf(topics []Topic) (names []string) {
	for _, t := range topics {
		names = append(names, t.Name)
	}
	return names
}

// Target describes the cluster that is restored into.
type Target struct {
	Folder     string            // the cluster's own folder in the store
	Defaults   map[string]string // the default topic configs
	Now        time.Time
	SpoolBytes int64 // one Raft group's share of recovery.spool_bytes on this node

	FreeSpace   int64 // as in Cost
	FullestNode int32 // the node whose broker has the least free space

	HasOtherBrokers bool
	CopyRate        int64 // recovery.copy_bytes_per_second

	Segments, CopySegments bool // as in Cost

	// MayAllowEveryone means that some broker may grant access to a topic without ACLs.
	MayAllowEveryone bool

	FinalEnds     []fsm.FinalEnds         // of the topics that the cluster has deleted
	adoptedTopics map[string]adoptedTopic // by topic name
	name          nameState               // of the one topic that is restored under its own name
}

// MakePlan plans a restore from the store's contents. It changes nothing.
func MakePlan(ctx context.Context, a *archive.Archive, req Request, target Target) (*Plan, *format.State, error) {
	chosen, err := choosePoint(ctx, a, req, target)
	if errors.Is(err, errAlreadyRestored) {
		return alreadyRestored(req, target.name.live), new(format.State), nil
	} else if err != nil {
		return nil, nil, err
	}
	chain := chosen.Chain
	state := chosen.State
	id := chosen.TopicID
	last := chain[len(chain)-1]
	p := &Plan{ID: strconv.FormatUint(format.NewID(), 16), Request: req, Point: last.String(), Time: last.Time(),
		FreeSpace: target.FreeSpace}
	p.Gaps = chosen.Gaps
	p.Warnings = chosen.Warnings
	ids := []uint64{id}
	if req.Topic == "" {
		ids = slices.Sorted(maps.Keys(state.Topics))
		p.ACLs = len(state.ACLs)
		p.Quotas = len(state.Quotas)
		p.Excluded = slices.Sorted(maps.Keys(state.Excluded))
		if !req.WithoutUsers {
			p.Users = len(state.Users)
		}
		if ids, err = p.skipRestored(state, ids, target.adoptedTopics); err != nil {
			return nil, nil, err
		}
	}
	p.addTopics(state, ids, target.Defaults)
	p.Merge = newMerge(last.Name, id, target)
	if err := p.planOffsetGaps(ctx, a, chosen, target); err != nil {
		return nil, nil, err
	}
	c := &contents{sources: []archive.Source{archive.SourceOf(chain, state)}, state: state}
	if p.Merge != nil {
		if c, err = p.planMerge(ctx, a, chain, state, target); err != nil {
			return nil, nil, err
		}
	}
	if err := p.noteFirstNewOffsets(c.state); err != nil {
		return nil, nil, err
	}
	p.pinCompaction(target)
	if err := p.measure(ctx, a, c.sources, target); err != nil {
		return nil, nil, err
	}
	if err := p.planCompaction(ctx, a, c.sources, c.state, target); err != nil {
		return nil, nil, err
	}
	p.estimateCost(c.state, target)
	p.addWarnings(target)
	return p, c.state, nil
}

func (p *Plan) needsEmptyCluster() bool {
	return p.Request.Topic == "" && (len(p.KeptTopics) == 0 || len(p.Topics) == 0)
}

// groupsByTopic returns the groups that have offsets for each topic.
func groupsByTopic(s *format.State) map[uint64]map[format.Bytes]bool {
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
	groups := groupsByTopic(s)
	// A default that differs in this cluster becomes the topic's own config.
	changedDefaults, _ := topicsettings.Adoptable(s.Cluster.Defaults)
	maps.DeleteFunc(changedDefaults, func(name, value string) bool { return defaults[name] == value })
	for _, id := range ids {
		backedUp := s.Topics[id]
		if !s.FullyStored(id) {
			p.Warnings = append(p.Warnings, fmt.Sprintf("topic %s is left out, because this restore point is missing part of it: restore --topic "+
				"uses the topic's own last point", backedUp.Name))
			continue
		}
		config := maps.Clone(changedDefaults)
		for name := range synonyms.ForKafka4(backedUp.Config) {
			delete(config, name) // a default must not override the topic's timestamp limit under its other name
		}
		maps.Copy(config, backedUp.Config)
		maps.Copy(config, p.Request.Config)
		if _, set := p.Request.Config[kafkaconfig.CleanupPolicy]; set {
			delete(config, kafkaconfig.InheritedPolicy)
		}
		config, dropped := topicsettings.Adoptable(config)
		t := Topic{ID: id, Name: cmp.Or(p.Request.As, backedUp.Name), Partitions: backedUp.Partitions, Groups: len(groups[id]), Config: config}
		if len(dropped) > 0 {
			p.Warnings = append(p.Warnings, fmt.Sprintf("topic %s loses configs that this cluster cannot keep: %s", t.Name, strings.Join(dropped, ", ")))
		}
		for n := range t.Partitions {
			part := s.Partitions[format.TP{Topic: id, Partition: n}]
			t.Offsets += part.End - part.Start
		}
		p.Topics = append(p.Topics, t)
	}
}

// pinCompaction copies a default cleanup.policy of compact into each topic's config, as adoption does; see keepsGaps.
func (p *Plan) pinCompaction(target Target) {
	if !target.Segments || !broker.NamesCompact(target.Defaults) {
		return
	}

	policy := target.Defaults[kafkaconfig.CleanupPolicy]
	for i := range p.Topics {
		if _, hasPolicy := p.Topics[i].Config[kafkaconfig.CleanupPolicy]; hasPolicy {
			continue
		}

		config := map[string]string{kafkaconfig.CleanupPolicy: policy, kafkaconfig.InheritedPolicy: policy}
		maps.Copy(config, p.Topics[i].Config)
		p.Topics[i].Config = config
	}
}

// measure estimates each topic's total and already expired bytes from the objects' headers.
func (p *Plan) measure(ctx context.Context, a *archive.Archive, sources []archive.Source, target Target) error {
	topics := make(map[uint64]*Topic)
	for i := range p.Topics {
		topics[p.Topics[i].ID] = &p.Topics[i]
	}

	samples := make(map[*Topic]sample)
	var first sample
	for _, src := range sources {
		point := -1
		for o, err := range a.Headers(ctx, src.Chain) {
			point++
			if err != nil {
				return fmt.Errorf("%w; lockstep backup verify says which points are left, and --at takes one", err)
			}
			reads := readsPerTopic(o, src)
			for i, f := range o.Frames {
				t := topics[src.TargetTopic(f.Topic)]
				if t == nil || reads[f.Topic] == 0 {
					continue
				}
				p.Bytes += f.PlainBytes
				t.count(f, reads[f.Topic], target)
				frame := sample{src.Chain[point], i, f.PlainBytes}
				if first.bytes == 0 {
					first = frame
				}
				if frame.bytes > samples[t].bytes {
					samples[t] = frame
				}
			}
		}
	}

	estimateBatches(ctx, a, samples)
	if p.Merge != nil {
		p.Merge.MayExpire = p.Topics[0].mayExpire(ctx, a, first, target)
	}
	return nil
}

// count adds a frame that the restore reads so many times.
func (t *Topic) count(f format.Frame, reads int64, target Target) {
	t.Bytes += f.PlainBytes
	t.RereadBytes += (reads - 1) * f.PlainBytes
	if t.hasExpired(f.NewestMs, target) {
		t.ExpiredBytes += f.PlainBytes
	}
}

// retention returns the value of retention.ms or retention.bytes for the restored topic, or -1 if no such limit applies.
func (t *Topic) retention(name string, target Target) int64 {
	limit, err := strconv.ParseInt(strings.TrimSpace(cmp.Or(t.Config[name], target.Defaults[name])), 10, 64)
	if err != nil || !strings.Contains(cmp.Or(t.Config[kafkaconfig.CleanupPolicy], target.Defaults[kafkaconfig.CleanupPolicy]), "delete") {
		return -1
	}
	return limit
}

func (p *Plan) addWarnings(target Target) {
	var expired int64
	for i := range p.Topics {
		t := &p.Topics[i]
		if limit := t.retention(kafkaconfig.RetentionBytes, target); limit >= 0 && limit < t.Bytes/int64(t.Partitions) {
			t.ExpiredBytes = max(t.ExpiredBytes, t.Bytes-limit*int64(t.Partitions))
		}
		expired += t.ExpiredBytes
	}
	if expired > 0 {
		p.Warnings = append(p.Warnings, fmt.Sprintf("retention will delete about %s at once: --topic-config retention.ms=-1 and --topic-config retention.bytes=-1 keep it", progress.Bytes(expired)))
	}
	if p.CopySeconds > warnAfter.Seconds() {
		p.Warnings = append(p.Warnings, fmt.Sprintf("the restored records are on one broker for about %s, until the others have copied them; "+
			"if the restored topics get more than about %s meanwhile (recovery.spool_bytes), their producers wait for the copy; other topics do not",
			progress.Estimate(p.CopySeconds), progress.Bytes(target.SpoolBytes)))
	}
}
