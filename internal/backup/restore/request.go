package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/replica/offsetgap"
	"lockstep/kafkawire"
	"lockstep/proxy/topicsettings"
)

// Request is what an operator asks for.
type Request struct {
	Topic   string    `json:"topic,omitempty"` // empty: all topics, with ACLs, quotas and users
	As      string    `json:"as,omitempty"`    // a new name for Topic
	At      time.Time `json:"at,omitzero"`
	Cluster string    `json:"cluster,omitempty"`
	Branch  string    `json:"branch,omitempty"`
	// AcceptGaps restores the readable part of a restore point that has damaged objects.
	AcceptGaps bool `json:"accept_gaps,omitempty"`
	// Compact restores only the last record of each key in compacted topics.
	Compact bool `json:"compact,omitempty"`
	// Config overrides the topics' configs.
	Config map[string]string `json:"config,omitempty"`
	// SkipOffsets, if set, is the number of empty offsets that are appended to each partition, in place of the default gap.
	SkipOffsets *int64 `json:"skip_offsets,omitempty"`
	// LostAt is a time after which the lost cluster took no records. If it is zero, that cluster may have run until now.
	LostAt time.Time `json:"lost_at,omitzero"`
	// AcceptOpenTopics restores topics although they lose the protection of their ACLs.
	AcceptOpenTopics bool `json:"accept_open_topics,omitempty"`

	WithoutUsers bool `json:"without_users,omitempty"`
	Incomplete   bool `json:"incomplete,omitempty"` // take the newest point, and omit topics that are not fully stored
}

// Check validates the request without reading the store.
func (r Request) Check() error {
	for _, name := range []string{r.Topic, r.As} {
		if why := kafkawire.TopicNameProblem(name); name != "" && why != "" {
			return fmt.Errorf("%.300q is not a valid topic name: %s", name, why)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r.Config)) {
		if _, why := topicsettings.Read(name, r.Config[name]); why != "" {
			return fmt.Errorf("--topic-config %.100q: %s", name, why)
		}
	}
	switch {
	case kafkawire.IsScratchTopic(r.As) || r.As == "__consumer_offsets" || r.As == "__transaction_state":
		return fmt.Errorf("--as %s: brokers use that name themselves", r.As)
	case r.requestedGap() < 0 || r.requestedGap() > offsetgap.Max:
		return fmt.Errorf("--skip-offsets must be between 0 and %d", int64(offsetgap.Max))
	case r.SkipOffsets != nil && !r.LostAt.IsZero():
		return errors.New("--skip-offsets replaces the gap that --lost-at would limit: pass only one of them")
	case r.Topic == "" && r.As != "":
		return errors.New("--as needs --topic")
	case r.Topic != "" && (r.WithoutUsers || r.Incomplete):
		return errors.New("--without-users and --incomplete need --all")
	}
	return nil
}

// requestedGap returns the value of SkipOffsets, or 0 if it is not set.
func (r Request) requestedGap() int64 {
	if r.SkipOffsets == nil {
		return 0
	}
	return *r.SkipOffsets
}

func choosePoint(ctx context.Context, a *archive.Archive, req Request, target Target) (*archive.Choice, error) {
	w := archive.Selector{Topic: req.Topic, At: req.At, Cluster: req.Cluster, Branch: req.Branch,
		Incomplete: req.Incomplete, AcceptGaps: req.AcceptGaps}
	if req.Topic != "" {
		w.DefaultFolder = target.Folder // only a restore of one topic defaults to this cluster's backup
		return target.name.choosePoint(ctx, a, w)
	}

	c, err := a.Choose(ctx, w)
	if err != nil {
		return nil, err
	}
	return c, a.CheckDeletions(ctx, c, w)
}

// contents is what a restore writes.
type contents struct {
	sources   []archive.Source
	state     *format.State  // as it is after the restore
	continues *fsm.Continued // set for a merge
}

// loadContents reads the headers of the plan's restore points.
func (r *Restorer) loadContents(ctx context.Context, p *Plan) (*contents, error) {
	chain, state, err := r.loadPoint(ctx, p)
	if err != nil {
		return nil, err
	}
	if p.Merge == nil {
		return &contents{sources: []archive.Source{archive.SourceOf(chain, state)}, state: state}, nil
	}

	m, err := p.Merge.load(ctx, r.cfg.Archive, chain, state)
	if err != nil {
		return nil, err
	}
	return &m.contents, nil
}

func (r *Restorer) loadPoint(ctx context.Context, p *Plan) ([]archive.Point, *format.State, error) {
	name, _ := format.ParseName(p.Point) // cannot fail: the plan's checksum was verified
	if r.cfg.Archive == nil {
		return nil, nil, errNoStore
	}
	l, err := r.cfg.Archive.List(ctx, name.Generation.String())
	if err != nil {
		return nil, nil, err
	}
	g, last, err := l.Find(p.Point)
	if err != nil {
		return nil, nil, err
	}
	chain, err := g.ChainWith(last, p.Gaps)
	if err != nil {
		return nil, nil, err
	}
	state, err := r.cfg.Archive.State(ctx, chain)
	return chain, state, err
}
