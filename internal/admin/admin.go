package admin

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"lockstep/fsm"
	"lockstep/internal/adopt"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/controller"
	"lockstep/internal/cluster/divergence"
	"lockstep/internal/cluster/lasthour"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/cluster/status"
	"lockstep/internal/cluster/topicdefaults"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/lookup"
)

type Config struct {
	Listen string
	// Network is nil for TCP. Tests in simulated time have one in memory.
	Network Network
	// MaxConnections is 0 for no limit.
	MaxConnections int

	// Token, if not empty, is required for all routes but openRoutes.
	// It is sent as Authorization: Bearer, and is never logged.
	Token string

	// TLS is nil for plain HTTP. With Certificates the port asks clients for a certificate
	// and verifies it. A verified certificate takes the place of the token.
	TLS          *tls.Config
	Certificates bool

	// Insecure allows every request without token and certificate although Listen is not loopback.
	Insecure bool
	// Protected reports whether the cluster has logins or an authorizer. A port without a token and a CA then serves only
	// openRoutes, also on loopback or with Insecure. nil means never.
	Protected func() bool

	// Log returns the newest lines of the process's log.
	Log func() []byte

	Replicas Replicas
	// Differences returns the settings that differ between the nodes' brokers.
	Differences func() []topicdefaults.Difference

	// Backups and Saved are nil on a witness, a node without a broker.
	Backups Backups
	Saved   Saved

	Migration Migration

	// Metrics are the collectors of other packages.
	Metrics []prometheus.Collector

	Self    int32
	Version string
	Logger  hclog.Logger
}

// Replicas says what the node knows of its broker's replicas. It is zero on a witness.
type Replicas struct {
	// Gaps returns where the local broker's log of a partition may have offset gaps, from compaction or data loss.
	Gaps func(tp fsm.TP) repair.Gaps

	// Transactions reports whether a partition's log has had transactions, and up to which offset the local
	// broker has a flat copy: committed records as plain ones, without markers.
	Transactions func(tp fsm.TP) (had bool, flatEnd int64)

	// CompareKeys compares the last values of a partition's keys with those on another node's broker.
	CompareKeys func(ctx context.Context, tp fsm.TP, node int32) (*repair.KeyDifference, error)
	// KeepsDeletedRecords reports whether the local broker ignores DeleteRecords.
	KeepsDeletedRecords func() bool
}

// Broker reads the local broker's log.
type Broker interface {
	LogEnd(ctx context.Context, topic string, partition int32) (start, end int64, err error)
	Batches(ctx context.Context, topic string, partition int32, from, to int64, fn func(batch []byte) error) error
	BatchesWithTxnStatus(ctx context.Context, topic string, partition int32, from, to int64, fn func(batch []byte, f broker.TxnStatus) error) error
	Range(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) (batches []byte, start int64, err error)
	RangeWithTxnStatus(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) (batches []byte, start int64, f broker.TxnStatuses, err error)
	StableOffset(ctx context.Context, topic string, partition int32) (int64, error)
	Topic(ctx context.Context, name string) (broker.TopicInfo, error)
}

// Cluster groups the components that report on the cluster and execute admin requests.
type Cluster struct {
	*monitor.Monitor
	*clientview.Publisher
	*controller.Controller
	*adopt.Adopter
	*status.Reporter

	Inventory  Inventory
	LastHour   *lasthour.Recorder
	Divergence *divergence.Checker
}

// Server is the admin port of one node.
type Server struct {
	cfg     Config
	cluster *Cluster
	node    *raftnode.Node
	broker  Broker
	routes  *http.ServeMux
	http    *http.Server
	done    chan struct{} // closed when Serve has returned; nil before Open
}

// New returns a server. It serves nothing before Open.
func New(cfg Config, c *Cluster, n *raftnode.Node, b Broker) *Server {
	mux := http.NewServeMux()
	s := &Server{cfg: cfg, cluster: c, node: n, broker: b, routes: mux}
	mux.HandleFunc("GET /livez", s.livez)
	mux.HandleFunc("GET /readyz", s.readyz)
	mux.HandleFunc("GET /status", serveJSON(func() status.Cluster { return c.Status() }))
	mux.HandleFunc("GET /{$}", s.page)
	mux.HandleFunc("GET /docs/{page...}", s.manualPage)
	mux.HandleFunc("GET /topics", s.serveInventory(selectTopics))
	mux.HandleFunc("GET /groups", s.serveInventory(selectGroups))
	mux.HandleFunc("GET /digest", s.needsBroker(s.digest))
	mux.HandleFunc("GET /digests", s.needsBroker(limitConcurrency(digestsAtOnce, s.digests)))
	mux.HandleFunc("GET /keys", s.needsBroker(s.keys))
	mux.HandleFunc("GET /partitions", s.needsBroker(s.partitions))
	mux.HandleFunc("POST /rebuild", s.needsBroker(s.rebuild))
	mux.HandleFunc("POST /readopt", s.needsBroker(handleLong(s.readopt)))
	mux.HandleFunc("POST /state", handleChange(s.replaceState))
	mux.HandleFunc("GET /loss", s.needsBroker(s.losses))
	mux.HandleFunc("POST /loss", s.needsBroker(handleChange(s.acceptLoss)))
	mux.HandleFunc("GET /foreign", s.needsBroker(s.foreign))
	mux.HandleFunc("GET /reach", limitConcurrency(1, s.reach))
	mux.HandleFunc("GET /differences", s.needsBroker(serveJSON(cfg.Differences)))
	mux.HandleFunc("POST /adopt", s.needsBroker(s.adopt))
	mux.HandleFunc("POST /before-move", s.needsBroker(s.storePrescan))
	mux.HandleFunc("POST /leave", s.needsBroker(s.leave))
	mux.HandleFunc("GET /leave/stage", s.leaveStatus)
	mux.HandleFunc("POST /leave/stage", s.changeStage)
	mux.HandleFunc("POST /leave/check", s.needsBroker(s.checkBroker))
	mux.HandleFunc("POST /leave/keep", s.needsBroker(s.keepBroker))
	mux.HandleFunc("POST /exchange", s.needsBroker(handleLong(s.exchange)))
	s.handleBackups(mux)
	s.handleSaved(mux)
	mux.HandleFunc("GET /members", serveJSON(func() []status.Member { return c.Members() }))
	mux.HandleFunc("POST /members", handleChange(s.changeMember))
	mux.HandleFunc("GET /placement", serveJSON(func() controller.PlacementReport { return c.Placement() }))
	mux.HandleFunc("POST /placement", handleChange(s.placeGroup))
	mux.HandleFunc("POST /transfer", handleChange(s.transfer))
	mux.HandleFunc("POST /authorizer", handleChange(s.changeAuthorizer))
	mux.HandleFunc("POST /log-level", handleChange(s.setLogLevel))
	mux.HandleFunc("GET /goroutines", s.goroutines)
	mux.HandleFunc("GET /profile", s.profile)
	mux.HandleFunc("GET /trace", s.trace)
	mux.HandleFunc("GET /log", limitConcurrency(logReaders, s.log))
	mux.HandleFunc("GET /metrics", s.serveMetrics(newRegistry(c, cfg)))
	s.http = &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute}
	if cfg.MaxConnections > 0 {
		s.http.ConnState = (&connections{limit: cfg.MaxConnections, log: cfg.Logger, open: make(map[net.Conn]time.Time)}).track
	}
	if cfg.TLS != nil {
		s.http.ErrorLog = log.New(&errorLog{log: cfg.Logger}, "", 0)
	}
	return s
}

// Network binds the admin port.
type Network interface {
	Listen(ctx context.Context, address string) (net.Listener, error)
}

// Open binds the port and starts to serve.
func (s *Server) Open() error {
	ln, err := cmp.Or[Network](s.cfg.Network, lookup.TCP{}).Listen(context.Background(), s.cfg.Listen)
	if err != nil {
		return fmt.Errorf("listen for admin requests on %s: %w", s.cfg.Listen, err)
	}
	if s.cfg.TLS != nil {
		ln = tls.NewListener(ln, s.cfg.TLS)
	}
	s.done = make(chan struct{})
	s.http.Handler = s.guard(s.routes)
	go func() {
		defer close(s.done)
		if err := s.http.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
			s.cfg.Logger.Error("admin port failed", "error", err)
		}
	}()
	return nil
}

// Close stops serving and returns when the goroutine has ended.
func (s *Server) Close() error {
	err := s.http.Close()
	if s.done != nil {
		<-s.done
	}
	return err
}

// readyz reports whether clients can use this node, or whether a witness votes.
func (s *Server) readyz(w http.ResponseWriter, r *http.Request) {
	strict, err := s.strictChecks(r.URL.Query())
	if err != nil {
		writeError(w, http.StatusBadRequest, err)
		return
	}
	st := s.cluster.Status()
	cs := checks{{"member", nil}, {"broker", nil}, {"groups", nil}}
	if p := s.node.Problem().Text; p != "" || !s.node.Member() {
		cs[0].err = errors.New(cmp.Or(p, "not a member yet"))
	} else if why := s.cluster.View().Starting; why != "" {
		cs[0].err = errors.New("the node is starting: " + why)
	}
	for _, n := range st.Nodes {
		if n.ID == s.cfg.Self && n.Witness {
			cs[1].name = "votes"
			cs[1].err = votesEverywhere(s.cluster.Members(), n.ID, len(st.Groups))
		} else if n.ID == s.cfg.Self && n.Broker.State != "up" {
			cs[1].err = fmt.Errorf("broker is %s: %s", n.Broker.State, n.Broker.Error)
		} else if n.ID == s.cfg.Self && st.RefusesClients(&n) {
			cs[1].err = errLacksAuthorizer
		}
	}
	for _, g := range st.Groups {
		if g.Leader == 0 {
			cs[2].err = fmt.Errorf("Raft group %d has no leader", g.Group)
		}
	}
	s.writeChecks(w, r, append(cs, strict...))
}

type checks []struct {
	name string
	err  error
}

// reasonFor returns why a health check failed. The reason may name a topic, so it needs a login.
func (s *Server) reasonFor(r *http.Request, reason string) string {
	if s.isAuthorized(r) {
		return reason
	}
	return "the reason needs a login: run sudo lockstep status"
}

func (s *Server) writeChecks(w http.ResponseWriter, r *http.Request, cs checks) {
	var b strings.Builder
	code := http.StatusOK
	for _, c := range cs {
		if c.err == nil {
			fmt.Fprintf(&b, "[+]%s ok\n", c.name)
			continue
		}
		code = http.StatusServiceUnavailable
		fmt.Fprintf(&b, "[-]%s failed: %s\n", c.name, s.reasonFor(r, c.err.Error()))
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(code)
	_, _ = w.Write([]byte(b.String())) // fails if the client is gone
}

// reach reports whether the other nodes can connect to this one. Each request makes them dial, so requests are serialized.
func (s *Server) reach(w http.ResponseWriter, r *http.Request) {
	writeJSON(w, http.StatusOK, s.cluster.Reach(r.Context()))
}

// rebuild has this node delete its broker's replica of a topic and copy it again from a peer.
func (s *Server) rebuild(w http.ResponseWriter, r *http.Request) {
	topic := r.URL.Query().Get("topic")
	if topic == "" {
		writeError(w, http.StatusBadRequest, errors.New("rebuild needs ?topic="))
		return
	}
	o := rebuild.Options{Force: r.URL.Query().Get("force") == "true", Discard: r.URL.Query().Get("discard") == "true"}
	if err := s.cluster.Rebuild(topic, o); err != nil {
		writeError(w, http.StatusConflict, err)
		return
	}
	writeJSON(w, http.StatusOK, map[string]string{"ordered": topic})
}

// limitConcurrency serves at most n requests at a time. The others wait for as long as their clients do.
func limitConcurrency(n int, handle http.HandlerFunc) http.HandlerFunc {
	running := make(chan struct{}, n)
	return func(w http.ResponseWriter, r *http.Request) {
		select {
		case running <- struct{}{}:
			defer func() { <-running }()
			handle(w, r)
		case <-r.Context().Done():
		}
	}
}

func serveJSON[T any](report func() T) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, http.StatusOK, report()) }
}

func writeJSON(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(v) // fails if the client is gone
}

// errorBody is the body of an error response.
type errorBody struct {
	Error string       `json:"error"`
	Kind  finding.Kind `json:"kind,omitempty"` // of the finding that is the cause, if one is
}

func writeError(w http.ResponseWriter, code int, err error) {
	writeJSON(w, code, errorBody{err.Error(), finding.KindOf(err)})
}
