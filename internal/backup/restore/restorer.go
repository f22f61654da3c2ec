package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/adopt"
	"lockstep/internal/backup/archive"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/replica/throttle"
	"lockstep/internal/security/aclsync"
	"lockstep/internal/segment/staging"
	"lockstep/internal/sys/watch"
)

// Config has the settings of a Restorer, and the parts of the node that it uses.
type Config struct {
	Self    int32
	DataDir string
	// Archive is nil without backup.to. An unfinished restore can then only be cancelled.
	Archive *archive.Archive
	Target  func() Target
	// FreeSpace returns the free space of the fullest broker. If excludeSelf is set, it ignores this node's broker.
	FreeSpace func(excludeSelf bool) FreeSpace
	// HasFullReplica reports whether a running broker is known to have all records of a partition.
	HasFullReplica func(fsm.TP) bool
	// ReserveSpace waits until the disk has space for the bytes (diskspace.Guard.Take). It calls show with the reason for a wait.
	ReserveSpace func(ctx context.Context, bytes int64, show func(why string)) error
	// Gate slows the restore down in favour of clients; it may be nil.
	Gate     *throttle.Gate
	Adopter  Adopter
	Broker   Broker
	Segments *staging.Area
	Access   Access
	InUse    InUse
	Logger   hclog.Logger
}

// Adopter reserves the topics' names, and enters the finished topics in the cluster's catalog (adopt.Adopter).
type Adopter interface {
	MayRestore(ctx context.Context, names []string, needsEmptyCluster bool) error
	Restoring(names []string)
	AwaitRestored(ctx context.Context) error
	AdoptRestored(ctx context.Context, t adopt.Restored) error
	NameTaken(name string) bool
	Adopted(name string) bool
	Unadopted(ctx context.Context, name string) (bool, error)
}

// Broker is the node's local broker.
type Broker interface {
	foreigntopics.LogReader
	CreateTopic(ctx context.Context, name string, partitions int32, config map[string]string) (broker.TopicInfo, error)
	ExtendTopic(ctx context.Context, name string, total int32) error
	DeleteTopic(ctx context.Context, name string) error
	DeleteRecords(ctx context.Context, topic string, partition int32, offset int64) (int64, error)
	LogEnds(ctx context.Context, topic string, partitions int32) (starts, ends map[int32]int64, err error)
	// NewAppender returns an Appender with its own connection, so that replication never waits for a restore.
	NewAppender() *broker.Appender
}

// Access writes ACLs, quotas and users (rules) to the catalog.
type Access interface {
	// ReadCatalog calls read with an up-to-date catalog. read must not keep or modify the catalog.
	ReadCatalog(ctx context.Context, read func(*fsm.Catalog)) error
	ReadDirectRules(ctx context.Context) (aclsync.DirectRules, error)
	// RestoreAccess returns when the local broker has the rules.
	RestoreAccess(ctx context.Context, parts []fsm.RestoreAccess) error
	// CheckDecryptable returns an error unless scram.key_file decrypts the user's credential.
	CheckDecryptable(user fsm.EncryptedUser) error
}

// Progress is the state of the node's current or last restore.
type Progress struct {
	Plan  string `json:"plan,omitempty"`  // the plan's id; empty if there was no restore since the node started
	Done  bool   `json:"done,omitempty"`  // the restore has succeeded
	Ended bool   `json:"ended,omitempty"` // the restore has succeeded, failed or been cancelled
	Bytes int64  `json:"bytes"`
	Total int64  `json:"total"` // the value of Bytes when the restore is done
	Step  string `json:"step,omitempty"`
	// Problem is why the restore is stalled. It keeps retrying, but a permanent problem needs an operator.
	Problem   string `json:"problem,omitempty"`
	Permanent bool   `json:"lasts,omitempty"`
	// KeptOffsets is the plan's MergeSummary.Kept. Once the restore has deleted the topic in use, only the backup has them.
	KeptOffsets int64 `json:"kept_offsets,omitempty"`
}

// Restorer carries out one restore at a time. Any goroutine may call its methods.
type Restorer struct {
	cfg Config
	log hclog.Logger

	progress watch.Value[Progress] // its field Bytes is unused, because bytes has that value
	bytes    atomic.Int64
	plan     atomic.Pointer[Plan] // the plan of the unfinished restore, or nil; the restore's goroutine changes it
	shown    atomic.Pointer[Plan] // a copy of that plan as it began, for other goroutines

	startedOver map[string]bool // see attempt.shouldStartOver; only the restore's goroutine uses it

	mu          sync.Mutex // held while a restore starts or is cancelled
	offeredPlan *Plan      // the last result of Plan
	stop        func()     // returns when the goroutine has ended
}

// New reads the plan of an unfinished restore, if there is one, and prevents the adoption of its partly restored topics.
func New(cfg Config) (*Restorer, error) {
	r := &Restorer{cfg: cfg, log: cfg.Logger, stop: func() {}}
	p, err := readPlan(cfg.DataDir)
	if p != nil {
		r.begin(p)
	}
	return r, err
}

func (r *Restorer) begin(p *Plan) {
	r.plan.Store(p)
	r.shown.Store(p.clone())
	r.cfg.Adopter.Restoring(namesOf(p.pending()))
	r.progress.Set(Progress{Plan: p.ID, Total: p.totalBytes()})
}

// Open resumes an unfinished restore, and removes the staged files of any other.
func (r *Restorer) Open() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.start()
}

func (r *Restorer) start() {
	p := r.plan.Load()
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		r.discardFiles(func(key staging.Key) bool { return p == nil || key.Owner != ownerPrefix+p.ID })
		if p != nil {
			r.run(ctx, p)
		}
	})
	r.stop = func() {
		cancel()
		wg.Wait()
	}
}

// Close returns when all goroutines have ended.
func (r *Restorer) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stop()
}

var errBusy = errors.New("this node has not finished another restore: lockstep status shows it, and lockstep restore --cancel removes it")

// Plan returns what a request would do. It changes nothing.
func (r *Restorer) Plan(ctx context.Context, req Request) (*Plan, error) {
	if r.plan.Load() != nil {
		return nil, errBusy
	}
	target := r.cfg.Target()
	if target.Defaults == nil {
		return nil, errors.New("the broker has not reported its default topic configs yet: lockstep status --wait 5m")
	}
	if err := req.Check(); err != nil {
		return nil, err
	}
	meta, err := r.readTargetMetadata(ctx)
	if err != nil {
		return nil, err
	}
	free := r.cfg.FreeSpace(false)
	target.FreeSpace = free.Bytes
	target.FullestNode = free.Node
	target.adoptedTopics = meta.adoptedTopics
	target.FinalEnds = meta.finalEnds
	if target.name, err = r.readName(ctx, req, meta.featureLevel); err != nil {
		return nil, err
	}
	p, state, err := MakePlan(ctx, r.cfg.Archive, req, target)
	if err != nil {
		return nil, r.withDeletionAdvice(ctx, err, meta.adoptedTopics)
	}
	if p.AlreadyRestored {
		return p, nil
	}
	if err := r.cfg.Adopter.MayRestore(ctx, p.freeNames(), p.needsEmptyCluster()); err != nil {
		if len(p.KeptTopics) > 0 && len(p.Topics) == 0 {
			err = fmt.Errorf("every topic of the restore point was restored before, and a running broker has it; %w", err)
		}
		return nil, err
	}
	if p.OffsetGap.Offsets() > 0 && meta.featureLevel < fsm.ReservedOffsetsLevel {
		return nil, errLevelTooLow
	}
	if err := r.checkProducers(ctx, p); err != nil {
		return nil, err
	}
	if err := r.planRules(ctx, p, state, meta); err != nil {
		return nil, err
	}
	p.planProtection(state, meta, target)
	offsets := committedOffsets(state)
	for _, t := range p.Topics {
		p.Warnings = append(p.Warnings, meta.groupTypeConflicts(t.Name, offsets[t.ID])...)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.offeredPlan = p
	p.Node = r.cfg.Self
	return p, nil
}

// Start executes the plan that Plan returned last. From then on, the restore resumes after a restart of the node.
func (r *Restorer) Start(ctx context.Context, id string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.offeredPlan
	switch {
	case r.plan.Load() != nil:
		return errBusy
	case p == nil || p.ID != id:
		return errors.New("the node has made another plan since, or was restarted: run the command again")
	}
	if err := p.refusalAtAnySize(); err != nil {
		return err
	}
	if why := r.cfg.FreeSpace(false).shortage(p.Space); why != "" {
		return fmt.Errorf("%s; %w", why, ErrTooLarge)
	}
	names := p.freeNames()
	if err := r.cfg.Adopter.MayRestore(ctx, names, p.needsEmptyCluster()); err != nil {
		return err
	}
	if _, err := r.removeOrphans(ctx, func(name string) bool { return slices.Contains(names, name) }); err != nil {
		return fmt.Errorf("%w; if that broker deletes no topics, pass another name with --as", err)
	}
	if err := writePlan(r.cfg.DataDir, p); err != nil {
		return err
	}
	r.log.Info("restoring from the backup", "point", p.Point, "topics", len(p.Topics), "bytes", p.Bytes)
	r.stop() // the previous restore's goroutine
	r.offeredPlan = nil
	p = p.clone() // the caller of Plan may still read it
	r.bytes.Store(0)
	r.begin(p)
	r.start()
	return nil
}

// Cancel deletes the partly restored topics, even if their plan was lost with data_dir. Topics that clients can see stay.
func (r *Restorer) Cancel(ctx context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stop()
	r.discardFiles(everyKey)
	p := r.plan.Load()
	if p == nil {
		removed, err := r.removeOrphans(ctx, func(string) bool { return true })
		if err == nil && len(removed) == 0 {
			return errors.New("this node has no unfinished restore: lockstep status shows which node has one")
		}
		return err
	}
	if err := r.releaseInUse(ctx, p); err != nil {
		return fmt.Errorf("let the topic's producers write again: %w; run the command again", err)
	}
	for _, t := range p.pending() {
		if err := r.removeUnadopted(ctx, t.Name); err != nil {
			r.progress.Set(Progress{Plan: p.ID, Total: p.totalBytes(), Problem: "it is being cancelled: " + err.Error(), Permanent: true})
			return fmt.Errorf("remove topic %s from the broker: %w; run the command again", t.Name, err)
		}
	}
	r.log.Info("cancelled the restore", "point", p.Point)
	return r.end(ctx, p, Progress{Plan: p.ID, Problem: "it was cancelled", Permanent: true})
}

func (r *Restorer) end(ctx context.Context, p *Plan, last Progress) error {
	r.discardFiles(everyKey)
	if err := r.mark(ctx, p.names(), false); err != nil {
		return err
	}
	if err := writePlan(r.cfg.DataDir, nil); err != nil {
		return err
	}
	r.cfg.Adopter.Restoring(nil)
	r.plan.Store(nil)
	r.shown.Store(nil)
	last.Ended = true
	r.progress.Set(last)
	return nil
}

// Progress returns the state of the current or last restore.
func (r *Restorer) Progress() Progress {
	p := r.progress.Get()
	p.Bytes = min(r.bytes.Load(), p.Total)
	if plan := r.shown.Load(); plan != nil && plan.Merge != nil {
		p.KeptOffsets = plan.Merge.Kept
	}
	return p
}

// SecondsLeft estimates the remaining time of the restore, with segment files or with Produce. It is 0 if none is running.
func (r *Restorer) SecondsLeft(asSegments bool) (seconds float64) {
	plan := r.shown.Load()
	p := r.Progress()
	if plan == nil || p.Total == 0 {
		return 0
	}

	for _, t := range plan.Topics {
		seconds += t.writeTime(asSegments, 0).Seconds()
	}
	return seconds * float64(p.Total-p.Bytes) / float64(p.Total)
}

// Report returns the restore status that the node announces to its peers, or nil if no restore is unfinished.
func (r *Restorer) Report() *announce.RestoreReport {
	plan := r.shown.Load()
	if plan == nil {
		return nil
	}
	p := r.Progress()
	report := &announce.RestoreReport{Topics: len(plan.Topics), PointMs: plan.Time.UnixMilli(), Bytes: p.Bytes, Total: p.Total, Problem: p.Problem}
	if plan.Request.Topic != "" {
		report.Topic = plan.Topics[0].Name
	}
	return report
}
