package restore

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/adopt"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/broker"
	"lockstep/internal/monitor"
	"lockstep/internal/watch"
	"lockstep/kafkawire"
)

// Config are the settings of a Restorer, and the parts of the node that it uses.
type Config struct {
	Self    int32
	DataDir string
	// Archive is nil without backup.to. An unfinished restore can then only be cancelled.
	Archive *archive.Archive
	Setting func() Setting
	Adopter Adopter
	Broker  Broker
	Access  Access
	Logger  hclog.Logger
}

// Adopter keeps names free, and enters the topics in the catalog (adopt.Adopter).
type Adopter interface {
	MayRestore(ctx context.Context, names []string, onlyOnes bool) error
	Restoring(names []string)
	AwaitRestored(ctx context.Context) error
	AdoptRestored(ctx context.Context, t adopt.Restored) error
	NameTaken(name string) bool
	Adopted(name string) bool
	Unadopted(ctx context.Context, name string) (bool, error)
}

// Broker is the node's own.
type Broker interface {
	Topic(ctx context.Context, name string) (broker.TopicInfo, error)
	CreateTopic(ctx context.Context, name string, partitions int32, config map[string]string) (broker.TopicInfo, error)
	ExtendTopic(ctx context.Context, name string, total int32) error
	DeleteTopic(ctx context.Context, name string) error
	DeleteRecords(ctx context.Context, topic string, partition int32, offset int64) (int64, error)
	LogEnds(ctx context.Context, topic string, partitions int32) (starts, ends map[int32]int64, err error)
	LastBatch(ctx context.Context, topic string, partition int32, end int64) ([]byte, error)
	// NewAppender returns one with a connection of its own, so that no lane waits for a restore.
	NewAppender() *broker.Appender
}

// Access enters access rules in the catalog.
type Access interface {
	CreateACLs(ctx context.Context, acls []kafkawire.ACL) error
	AlterQuotas(ctx context.Context, changes []kafkawire.QuotaChange) error
	SetSealedUsers(ctx context.Context, users []fsm.SealedUser) error
	// Opens returns an error unless scram.key_file decrypts the user.
	Opens(user fsm.SealedUser) error
}

// Progress is how far the node's last restore is.
type Progress struct {
	Plan  string `json:"plan,omitempty"` // its id; empty if there was none since the node started
	Done  bool   `json:"done,omitempty"`
	Ended bool   `json:"ended,omitempty"` // done or not
	Bytes int64  `json:"bytes"`
	Total int64  `json:"total"`
	Step  string `json:"step,omitempty"`
	// Problem is why it stands still. It is tried again, but one that Lasts needs an operator.
	Problem string `json:"problem,omitempty"`
	Lasts   bool   `json:"lasts,omitempty"`
}

// Restorer carries out one restore at a time. Any goroutine may call its methods.
type Restorer struct {
	cfg Config
	log hclog.Logger

	progress watch.Value[Progress] // but for Bytes
	bytes    atomic.Int64
	plan     atomic.Pointer[Plan] // of the unfinished one

	mu      sync.Mutex // held while one is begun or ended
	offered *Plan      // the last that was made
	stop    func()     // returns when the goroutine has ended
}

// New reads the plan of an unfinished restore, and keeps its names from being adopted.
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
	r.cfg.Adopter.Restoring(p.names())
	r.progress.Set(Progress{Plan: p.ID, Total: p.Bytes})
}

// Open goes on with an unfinished restore.
func (r *Restorer) Open() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.start()
}

func (r *Restorer) start() {
	p := r.plan.Load()
	if p == nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { r.run(ctx, p) })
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

// Plan says what an order would do, and changes nothing.
func (r *Restorer) Plan(ctx context.Context, o Order) (*Plan, error) {
	if r.plan.Load() != nil {
		return nil, errBusy
	}
	here := r.cfg.Setting()
	if here.Defaults == nil {
		return nil, errors.New("the broker has not reported its default topic configs yet: lockstep status --wait 5m")
	}
	if err := o.Check(); err != nil {
		return nil, err
	}
	p, state, err := MakePlan(ctx, r.cfg.Archive, o, here)
	if err != nil {
		return nil, err
	}
	for _, u := range users(p, state) {
		if err := r.cfg.Access.Opens(u); err != nil {
			return nil, fmt.Errorf("the user %s: %w; give every node the old cluster's scram.key_file, or pass --without-users", u.User, err)
		}
	}
	if err := r.cfg.Adopter.MayRestore(ctx, p.names(), o.Topic == ""); err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	p.Node, r.offered = r.cfg.Self, p
	return p, nil
}

func users(p *Plan, s *format.State) (all []fsm.SealedUser) {
	for user, sealed := range s.Users {
		if p.Users > 0 {
			all = append(all, fsm.SealedUser{User: user, Sealed: []byte(sealed)})
		}
	}
	return all
}

// Start begins the last plan that was made. From then on the restore outlasts the node's restarts.
func (r *Restorer) Start(ctx context.Context, id string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.offered
	switch {
	case r.plan.Load() != nil:
		return errBusy
	case p == nil || p.ID != id:
		return errors.New("the node has made another plan since, or was restarted: run the command again")
	}
	if err := r.cfg.Adopter.MayRestore(ctx, p.names(), p.Order.Topic == ""); err != nil {
		return err
	}
	if err := writePlan(r.cfg.DataDir, p); err != nil {
		return err
	}
	r.log.Info("restoring from the backup", "point", p.Point, "topics", len(p.Topics), "bytes", p.Bytes)
	r.stop() // of the last one
	r.offered = nil
	r.bytes.Store(0)
	r.begin(p)
	r.start()
	return nil
}

// Cancel removes what is unfinished. Topics that clients can see stay.
func (r *Restorer) Cancel(ctx context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stop()
	p := r.plan.Load()
	if p == nil {
		return errors.New("this node has no unfinished restore: lockstep status names the one that has")
	}
	for _, t := range p.Topics {
		if err := r.remove(ctx, t); err != nil {
			r.progress.Set(Progress{Plan: p.ID, Total: p.Bytes, Problem: "it is being cancelled: " + err.Error(), Lasts: true})
			return fmt.Errorf("remove topic %s from the broker: %w; run the command again", t.Name, err)
		}
	}
	r.log.Info("cancelled the restore", "point", p.Point)
	return r.end(Progress{Plan: p.ID, Problem: "it was cancelled", Lasts: true})
}

func (r *Restorer) end(last Progress) error {
	if err := writePlan(r.cfg.DataDir, nil); err != nil {
		return err
	}
	r.cfg.Adopter.Restoring(nil)
	r.plan.Store(nil)
	last.Ended = true
	r.progress.Set(last)
	return nil
}

// Progress says how far the last restore is.
func (r *Restorer) Progress() Progress {
	p := r.progress.Get()
	p.Bytes = min(r.bytes.Load(), p.Total)
	return p
}

// Report returns what the node announces, nil unless a restore is unfinished.
func (r *Restorer) Report() *monitor.RestoreReport {
	plan := r.plan.Load()
	if plan == nil {
		return nil
	}
	p := r.Progress()
	report := &monitor.RestoreReport{Topics: len(plan.Topics), PointMs: plan.Time.UnixMilli(), Bytes: p.Bytes, Total: p.Total, Problem: p.Problem}
	if plan.Order.Topic != "" {
		report.Topic = plan.Topics[0].Name
	}
	return report
}
