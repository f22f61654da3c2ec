package exchange

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/adopt"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/controller"
	"lockstep/internal/cluster/topicdefaults"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/security/aclsync"
)

// askTimeout bounds the requests to the local broker.
const askTimeout = 20 * time.Second

// What an operator may leave behind on the old broker.
const (
	Topics = "topics"
	Users  = "users"
	ACLs   = "acls"
	Quotas = "quotas"
	// Defaults are topic defaults under which the old broker retains more than the others.
	Defaults = "defaults"
)

// Kinds are the values of --leave-behind.
var Kinds = []string{Topics, Users, ACLs, Quotas, Defaults}

// Cluster is the node's controller.
type Cluster interface {
	ExchangeReadiness(ctx context.Context) (controller.ExchangeReadiness, error)
	VerifyPeerReplicas(ctx context.Context, logEnd controller.LogEnd) error
	VerifyOwnReplicas(ctx context.Context, logEnd controller.LogEnd) error
	Drain(ctx context.Context, id int32, drained bool) (warnings []string, err error)
}

// Broker is the local broker.
type Broker interface {
	ClusterID(ctx context.Context) (string, error)
	Topic(ctx context.Context, name string) (broker.TopicInfo, error)
	LogEnd(ctx context.Context, topic string, partition int32) (start, end int64, err error)
}

// Access is the local broker's users, ACLs and quotas.
type Access interface {
	OnlyHere(ctx context.Context) (users, acls, quotas aclsync.Direct, err error)
	Complete() error
}

// Config of an Exchange.
type Config struct {
	Self    int32
	DataDir string
	LogDirs []string // broker.log_dirs
	Cluster Cluster
	Broker  Broker
	Access  Access
	Health  func() broker.HealthState
	Foreign func(ctx context.Context) (*adopt.ForeignReport, error)
	Bound   func(limit int) []topics.Bound
	Logger  hclog.Logger

	// Forecast says how long an empty broker takes to get what this one has, "" if that is not known. It may be nil.
	Forecast func(ctx context.Context) string
	Defaults func() *topicdefaults.State
	// Drained reports whether the node is drained. The channel is closed when the catalog changes.
	Drained func() (drained bool, changed <-chan struct{})
	// Changed is called when the result of Running has changed. It must not block.
	Changed func()
}

// Exchange belongs to one node. Any goroutine may call its methods.
type Exchange struct {
	cfg Config
	mu  sync.Mutex // held while exchange.json and the drain change

	running atomic.Bool // exchange.json exists
}

// New returns an Exchange. It runs nothing by itself.
func New(cfg Config) *Exchange {
	e := &Exchange{cfg: cfg}
	old, err := readNote(cfg.DataDir)
	e.running.Store(old != nil || err != nil) // a damaged note was written by Begin too
	return e
}

// Running reports whether an exchange has begun, and is neither finished nor cancelled. It does not block.
func (e *Exchange) Running() bool { return e.running.Load() }

// Result is the outcome of Begin or Finish. The step was taken if it has neither Refusals nor Waiting.
type Result struct {
	Refusals []string `json:"refusals,omitempty"` // permanent until an operator acts
	Waiting  string   `json:"waiting,omitempty"`  // a transient obstacle
	Warnings []string `json:"warnings,omitempty"`
	Forecast string   `json:"forecast,omitempty"` // of Begin; see Config.Forecast
}

func (r *Result) refuse(format string, args ...any) {
	r.Refusals = append(r.Refusals, fmt.Sprintf(format, args...))
}

// proceed reports whether nothing stands in the way. It records err as a reason to wait.
func (r *Result) proceed(err error) bool {
	if err != nil {
		r.Waiting = strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	return err == nil && len(r.Refusals) == 0
}

// Begin drains the node if its broker has nothing that the others lack, except for the Kinds in leave. It may be repeated until
// Finish, and needs the broker to be up each time.
func (e *Exchange) Begin(ctx context.Context, leave []string) (a Result, _ error) {
	s, err := e.cfg.Cluster.ExchangeReadiness(ctx)
	if !a.proceed(err) || !a.proceed(a.checkMembers(s)) {
		return a, nil
	}
	old, err := readNote(e.cfg.DataDir)
	if err != nil {
		return a, err
	}
	if !s.Drained { // an earlier exchange was cancelled
		old = nil
	}
	if h := e.cfg.Health(); !h.Up {
		next := "If it is lost permanently, start an empty one, which needs no command"
		if old != nil {
			next = "If you have stopped it after exchange begin had succeeded, start the new one, and run lockstep exchange finish"
		}
		a.Waiting = fmt.Sprintf("its broker is down (%s), so nobody can tell what data only that broker has: start it. %s", h.Err, next)
		return a, nil
	}
	if !a.proceed(e.checkBroker(ctx, &a, s, leave)) {
		return a, nil
	}
	if old == nil {
		if old, err = e.describe(ctx); !a.proceed(err) {
			return a, nil
		}
	}
	if !a.proceed(e.cfg.Cluster.VerifyPeerReplicas(ctx, e.cfg.Broker.LogEnd)) {
		return Result{Waiting: a.Waiting}, nil // drops the "left behind" warnings, which do not apply yet
	}

	// That may have taken hours, in which the broker got a topic of its own, or a replica was quarantined.
	a = Result{}
	s, err = e.cfg.Cluster.ExchangeReadiness(ctx)
	if !a.proceed(err) || !a.proceed(e.checkBroker(ctx, &a, s, leave)) {
		return a, nil
	}

	err = e.drain(ctx, &a, old)
	if err == nil && a.Waiting == "" {
		a.Forecast = e.forecast(ctx)
	}
	return a, err
}

func (e *Exchange) forecast(ctx context.Context) string {
	if e.cfg.Forecast == nil {
		return ""
	}

	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	return e.cfg.Forecast(ctx)
}

// checkMembers refuses or delays an exchange that the other members cannot cover.
func (r *Result) checkMembers(s controller.ExchangeReadiness) error {
	switch {
	case s.Changing != "":
		return fmt.Errorf("the members change: %s", s.Changing)
	case len(s.Brokers) == 0:
		r.refuse("no other member has a broker, so this one has the only copy of every record: let the other nodes join first (lockstep members set)")
	case len(s.DrainedOthers) > 0:
		r.refuse("node %d is drained, so its broker may be about to stop: finish that first, or run lockstep undrain %[1]d", s.DrainedOthers[0])
	}
	return nil
}

// checkBroker finds what only the local broker has.
func (e *Exchange) checkBroker(ctx context.Context, a *Result, s controller.ExchangeReadiness, leave []string) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	found := func(kind, what, next string) {
		if slices.Contains(leave, kind) {
			a.Warnings = append(a.Warnings, "left behind: "+what)
		} else {
			a.refuse("%s: %s, or pass --leave-behind %s", what, next, kind)
		}
	}
	foreign, err := e.foreignTopics(ctx)
	if err != nil {
		return err
	}
	if foreign != "" {
		found(Topics, "the broker has topics that are not adopted: "+foreign, "see lockstep adopt")
	}
	if s.Quarantined != "" {
		found(Topics, "the broker has quarantined replicas, which may hold records that no other has: "+s.Quarantined, "see lockstep status")
	}
	users, acls, quotas, err := e.cfg.Access.OnlyHere(ctx)
	if err != nil {
		return err
	}
	for _, k := range []struct {
		aclsync.Direct
		kind, name, next string
	}{
		{users, Users, "SCRAM users", "set their passwords through a node"},
		{acls, ACLs, "ACLs", "create them through a node"},
		{quotas, Quotas, "quotas", "set them through a node"},
	} {
		if k.Unknown != nil {
			found(k.kind, fmt.Sprintf("the broker does not say whether it has %s of its own (%v)", k.name, k.Unknown), "if it has any, "+k.next+"; then say that they are not needed")
		} else if k.Names != "" {
			found(k.kind, fmt.Sprintf("the broker has %s that were not set through a node, and a new broker would not "+
				"have them: %s", k.name, k.Names), k.next)
		}
	}
	return checkDefaults(e.cfg.Defaults(), s.Brokers, found)
}

// foreignTopics names some of the local broker's topics that are not the cluster's.
func (e *Exchange) foreignTopics(ctx context.Context) (string, error) {
	const most = 10
	report, err := e.cfg.Foreign(ctx)
	if err != nil {
		return "", err
	}
	if why, silent := report.Silent[e.cfg.Self]; silent {
		return "", fmt.Errorf("the broker's topics cannot be listed: %s", why)
	}
	var names []string
	for _, t := range report.Topics {
		if slices.ContainsFunc(t.Copies, func(c adopt.ForeignCopy) bool { return c.Node == e.cfg.Self }) {
			names = append(names, t.Name)
		}
	}
	if len(names) > most {
		names = append(names[:most], fmt.Sprintf("and %d more", len(names)-most))
	}
	return strings.Join(names, ", "), nil
}

// drain drains the node, and rechecks the members: of two nodes that begin concurrently, at least one then sees the other.
func (e *Exchange) drain(ctx context.Context, a *Result, old *note) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.writeNote(old); err != nil {
		return err
	}
	if _, err := e.cfg.Cluster.Drain(ctx, e.cfg.Self, true); err != nil {
		return err
	}
	s, err := e.cfg.Cluster.ExchangeReadiness(ctx)
	if !a.proceed(err) || !a.proceed(a.checkMembers(s)) {
		a.Warnings = append(a.Warnings, fmt.Sprintf("node %d is drained: lockstep undrain %[1]d ends that", e.cfg.Self))
		return nil
	}
	if len(s.Brokers) == 1 {
		a.Warnings = append(a.Warnings, fmt.Sprintf("until the exchange is finished, only the broker of node %d has the records", s.Brokers[0]))
	}
	e.cfg.Logger.Info("the broker may be exchanged", "broker", old.Kind, "cluster-id", old.ClusterID)
	return nil
}

// Finish ends the drain if another broker has taken the old one's place, and has everything.
func (e *Exchange) Finish(ctx context.Context) (a Result, _ error) {
	old, err := readNote(e.cfg.DataDir)
	if err != nil {
		return a, err
	}
	if old == nil {
		a.refuse("no exchange is under way: run lockstep exchange begin first. If one was finished, nothing is left to do")
		return a, nil
	}
	h := e.cfg.Health()
	if !h.Up {
		a.Waiting = fmt.Sprintf("no broker responds at the node's broker.bootstrap_server (%s)", h.Err)
		return a, nil
	}
	if !a.proceed(e.compare(ctx, &a, old)) {
		return a, nil
	}
	if !a.proceed(e.checkComplete(ctx)) {
		return a, nil
	}
	if now := e.cfg.Health(); !now.Up || !now.Since.Equal(h.Since) {
		a.Waiting = "the broker has restarted"
		return a, nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if _, err := e.cfg.Cluster.Drain(ctx, e.cfg.Self, false); !a.proceed(err) {
		return a, nil
	}
	if _, err := e.cfg.Cluster.ExchangeReadiness(ctx); !a.proceed(err) { // so that this node's status shows it
		return a, nil
	}
	a.Warnings = append(a.Warnings, e.checkLogDirs(ctx)...)
	e.cfg.Logger.Info("the broker was exchanged", "old", old.Kind, "new", h.Kind)
	return a, e.removeNote()
}

// checkComplete returns why the new broker does not have everything yet.
func (e *Exchange) checkComplete(ctx context.Context) error {
	if _, err := e.cfg.Cluster.ExchangeReadiness(ctx); err != nil {
		return err
	}
	if err := e.cfg.Cluster.VerifyOwnReplicas(ctx, e.cfg.Broker.LogEnd); err != nil {
		return err
	}
	return e.cfg.Access.Complete()
}
