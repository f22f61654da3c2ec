package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/kafkaconfig"
	"lockstep/proxy/topicsettings"
)

// This file plans the restore of a topic whose name is in use, or was in use until an earlier restore deleted the topic.

// nameState is what the cluster has under the name of the topic that is restored.
type nameState struct {
	live    *fsm.CatalogTopic // nil if no topic has the name
	kafkaID [16]byte          // of live, or else of the last deleted topic
	// lastPoint is a restore point that was taken for the plan, and has all of live.
	lastPoint string
	// unfinished are the sources of a restore that has deleted a topic of this name, and has not written it again.
	unfinished []fsm.RestoreSource
}

func readNameState(c *fsm.Catalog, name string) (s nameState) {
	s.kafkaID = c.DeletedID(name)
	if t := c.TopicByName(name); t != nil && t.State != fsm.TopicDeleting {
		s.live = t
		s.kafkaID = t.KafkaID(c.TopicSeed)
	}
	for _, deleted := range c.UnfinishedRestores() { // a later restore has the sources of an earlier one
		if deleted.Name == name {
			s.unfinished = deleted.RestoreSources
		}
	}
	return s
}

const otherNameAdvice = "restore it under another name with --as, or read it with lockstep backup export"

var errAlreadyRestored = errors.New("the topic was restored already")

// readName returns the state of a topic's own name. If the topic is in use, it checks that the topic can be written again, and takes
// a restore point of it.
func (r *Restorer) readName(ctx context.Context, req Request, featureLevel int) (s nameState, err error) {
	if req.Topic == "" || cmp.Or(req.As, req.Topic) != req.Topic {
		return s, nil
	}
	err = r.cfg.Access.ReadCatalog(ctx, func(c *fsm.Catalog) { s = readNameState(c, req.Topic) })
	if err == nil && s.live != nil {
		err = r.prepareInUse(ctx, &s, featureLevel)
	}
	return s, err
}

func (r *Restorer) prepareInUse(ctx context.Context, s *nameState, featureLevel int) error {
	name := s.live.Name
	mayDelete, err := r.cfg.InUse.MayDeleteTopics(ctx)
	switch {
	case err != nil:
		return err
	case !mayDelete:
		return fmt.Errorf("topic %s exists, and the brokers cannot write it again, because delete.topic.enable is false: %s", name, otherNameAdvice)
	case featureLevel < fsm.PauseLevel:
		return fmt.Errorf("topic %s exists, and keeping its records needs feature level %d: upgrade all nodes, or %s", name, fsm.PauseLevel, otherNameAdvice)
	case s.live.Pause != nil:
		return fmt.Errorf("node %d restores topic %s already: wait for it, or run lockstep restore --cancel there", s.live.Pause.Node, name)
	}

	if s.lastPoint, err = r.cfg.InUse.TakePoint(ctx, name); err != nil {
		return fmt.Errorf("topic %s exists, and the backup must first store its records: %w; repair that, or %s", name, err, otherNameAdvice)
	}
	return nil
}

// choosePoint refuses a point whose records the topic in use may have already.
func (s nameState) choosePoint(ctx context.Context, a *archive.Archive, w archive.Selector) (*archive.Choice, error) {
	if s.live != nil {
		w.InUse = archive.InUse{Topic: s.live.ID, Adopted: s.live.Adopted != nil}
	}
	if s.unfinished != nil && w.At.IsZero() && w.Cluster == "" {
		if first, ok := format.ParseName(s.unfinished[0].First); ok {
			w.At = first.Time()
			w.Cluster = first.Generation.ClusterFolder
			w.Repeated = true
		}
	}

	c, err := a.Choose(ctx, w)
	switch {
	case s.live == nil:
		return c, err
	case errors.Is(err, archive.ErrNothingLost) && s.live.RestoredFrom != "":
		return nil, errAlreadyRestored
	case errors.Is(err, archive.ErrNothingLost):
		return nil, fmt.Errorf("topic %s exists, and %w: to see an earlier state, pass --at, and %s", w.Topic, err, otherNameAdvice)
	case err != nil:
		return nil, err
	}

	point := c.Chain[len(c.Chain)-1]
	switch {
	case s.live.Adopted == nil, c.TopicID == s.live.ID && point.Generation.ClusterFolder == w.DefaultFolder:
		return c, nil
	case s.live.RestoredFrom == point.String():
		return nil, errAlreadyRestored
	}
	return nil, fmt.Errorf("topic %s was restored or adopted after the point of %s, and may have that point's records already: %s",
		w.Topic, archive.FormatTime(point.Time()), otherNameAdvice)
}

func alreadyRestored(req Request, live *fsm.CatalogTopic) *Plan {
	p := &Plan{Request: req, Point: live.RestoredFrom, KeptTopics: []string{live.Name}, AlreadyRestored: true}
	if name, ok := format.ParseName(p.Point); ok {
		p.Time = name.Time()
	}
	return p
}

func folderOf(point string) string {
	folder, _, _ := strings.Cut(point, "/")
	return folder
}

// newMerge returns nil if nothing was written since the topic of the restore point was deleted.
func newMerge(chosen format.Name, topic uint64, target Target) *Merge {
	s := target.name
	point := chosen.String()
	m := &Merge{Sources: []fsm.RestoreSource{{Topic: topic, First: point, Last: point}}, KafkaID: s.kafkaID}
	isChosen := func(id uint64, folder string) bool { return id == topic && folder == folderOf(point) }
	for _, earlier := range s.unfinished {
		switch {
		case !isChosen(earlier.Topic, folderOf(earlier.First)):
			if last, _ := format.ParseName(earlier.Last); last.TimeMs >= chosen.TimeMs {
				m.Sources = append(m.Sources, earlier)
			}
		case earlier.First != earlier.Last:
			m.Sources[0].Last = earlier.Last
		}
	}

	if s.live != nil {
		if !isChosen(s.live.ID, target.Folder) {
			m.Sources = append(m.Sources, fsm.RestoreSource{Topic: s.live.ID})
		}
		m.Sources = m.withLastPoint(s.lastPoint)
		m.InUse = s.live.ID
	}
	if m.InUse == 0 && len(m.Sources) == 1 && !m.continuesTopic() {
		return nil
	}
	return m
}

// planMerge makes the plan's topic the merged one, and returns its contents.
func (p *Plan) planMerge(ctx context.Context, a *archive.Archive, chain []archive.Point, atPoint *format.State, target Target) (*contents, error) {
	t := &p.Topics[0]
	for n := range t.Partitions {
		p.Merge.FirstFree = append(p.Merge.FirstFree, t.firstNewOffset(atPoint, n))
	}
	m, err := p.Merge.load(ctx, a, chain, atPoint)
	if err != nil {
		return nil, err
	}
	if len(m.spans) == 1 && (m.summary.Returning == 0 || !p.Merge.continuesTopic()) && p.Merge.InUse != 0 {
		return nil, fmt.Errorf("topic %s still begins where it did at the point of %s: pass an earlier --at, or %s", t.Name,
			archive.FormatTime(p.Time), otherNameAdvice)
	}

	p.adoptMerged(m)
	t.Groups = len(m.summary.Repeats)
	newest := m.spans[len(m.spans)-1]
	if p.Merge.continuesTopic() {
		newest = m.spans[0]
	}
	p.mergeConfigs(t, newest.Last.Topics[newest.Topic].Config, target.Defaults)
	return &m.contents, nil
}

// adoptMerged gives the plan's topic the partitions and offsets of the merged one.
func (p *Plan) adoptMerged(m *merged) {
	t := &p.Topics[0]
	t.Partitions = int32(len(m.logs))
	t.Skipped = m.skipped
	t.Offsets = m.summary.Returning + m.summary.Kept
	p.Merge.Shifts = m.continues.Shifts
	p.Merge.MergeSummary = m.summary
}

// mergeConfigs decides between the configs of the restore point, which t has, and those of the topic in use. A topic that was
// never deleted keeps all but those of retention. Of two limits of retention, the longer one wins.
func (p *Plan) mergeConfigs(t *Topic, inUse, defaults map[string]string) {
	inUse, _ = topicsettings.Adoptable(inUse)
	limits := []string{kafkaconfig.RetentionMs, kafkaconfig.RetentionBytes}
	policy := []string{kafkaconfig.CleanupPolicy, kafkaconfig.InheritedPolicy}

	config := make(map[string]string)
	maps.Copy(config, t.Config)
	if p.Merge.continuesTopic() {
		maps.DeleteFunc(config, func(name, _ string) bool { return !slices.Contains(limits, name) && !slices.Contains(policy, name) })
	}
	for name, value := range inUse {
		if p.Merge.continuesTopic() && !slices.Contains(limits, name) && !slices.Contains(policy, name) {
			config[name] = value
		}
	}
	for _, name := range limits {
		value, isOwn := inUse[name]
		isLonger := archive.RetentionLimit(cmp.Or(value, defaults[name])) > archive.RetentionLimit(cmp.Or(t.Config[name], defaults[name]))
		if isLonger && isOwn {
			config[name] = value
		} else if isLonger && p.Merge.continuesTopic() { // a topic that a client has recreated has the default only by accident
			delete(config, name)
		}
	}
	maps.Copy(config, p.Request.Config)
	t.Config = config

	var lost []string
	for _, name := range slices.Sorted(maps.Keys(inUse)) {
		if config[name] != inUse[name] && name != kafkaconfig.InheritedPolicy {
			lost = append(lost, fmt.Sprintf("%s=%.100q", name, inUse[name]))
		}
	}
	if lost != nil {
		p.Warnings = append(p.Warnings, fmt.Sprintf("topic %s loses the configs %s: --topic-config keeps one", t.Name, joinFirst(lost)))
	}
}
