package doctor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"lockstep/configs"
	"lockstep/internal/adopt"
	"lockstep/internal/broker"
	"lockstep/internal/node"
	"lockstep/internal/ops/admin"
	"lockstep/internal/replica/foreigntopics"
)

// topicLister finds the topics that brokers had before Lockstep. It asks the node, or the brokers if the node is down.
type topicLister struct {
	self       int32
	peers      int // number of other nodes
	admin      configs.Admin
	firstStart bool // the node was never started
	own        brokerClients
	others     map[int32]brokerClients
}

// brokerClients holds the admin client and the reader of one broker.
type brokerClients struct {
	*broker.Admin
	*broker.Reader
}

func newBrokerClients(cfg broker.Config) brokerClients {
	return brokerClients{broker.NewAdmin(cfg), broker.NewReader(cfg)}
}

func (b brokerClients) close() error { return errors.Join(b.Admin.Close(), b.Reader.Close()) }

// neverStarted reports whether no node has started with this data directory.
func neverStarted(dataDir string) bool {
	_, err := os.Stat(filepath.Join(dataDir, "identity.json"))
	return errors.Is(err, os.ErrNotExist)
}

// otherBrokers parses --brokers 2=HOST:PORT,3=HOST:PORT.
func otherBrokers(args []string, self int32, own configs.Broker, cfg broker.Config) (map[int32]brokerClients, error) {
	out := make(map[int32]brokerClients)
	for _, arg := range args {
		id, addr, ok := strings.Cut(arg, "=")
		n, err := strconv.ParseInt(id, 10, 32)
		if !ok || err != nil || n < 1 || int32(n) == self {
			return nil, fmt.Errorf("--brokers %q: name another node and its broker, as in 2=HOST:PORT", arg)
		}
		if cfg.BootstrapServer = addr; cfg.TLS != nil {
			if cfg.TLS, err = node.BrokerTLS(own.SSL, addr); err != nil {
				return nil, err
			}
		}
		out[int32(n)] = newBrokerClients(cfg)
	}
	return out, nil
}

func (l *topicLister) list(ctx context.Context) (*Topics, error) {
	client, err := admin.OwnClient(l.admin)
	if err != nil {
		return nil, err
	}
	defer client.Close()

	if self := runningNode(ctx, l.admin); self.MustBeReplaced() {
		return &Topics{Rejected: true}, nil
	}

	report, err := client.Foreign(ctx, l.admin.Listen)
	switch {
	case err == nil:
		return l.running(ctx, report)
	case !errors.Is(err, syscall.ECONNREFUSED):
		return nil, err
	}
	mine, err := foreigntopics.AllTopics(ctx, l.own)
	if err != nil {
		return nil, err
	}
	if !l.firstStart {
		return &Topics{Unclassified: len(mine)}, nil
	}
	byNode := map[int32][]foreigntopics.ForeignTopic{l.self: mine}
	unreachable := make(map[int32]string)
	var mu sync.Mutex
	var wg sync.WaitGroup
	for id, b := range l.others {
		wg.Go(func() {
			topics, err := foreigntopics.AllTopics(ctx, b)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				unreachable[id] = err.Error()
				return
			}
			byNode[id] = topics
		})
	}
	wg.Wait()
	out := topicsOf(adopt.CompareForeign(byNode), unreachable)
	out.OnlyLocal = len(l.others) == 0 && l.peers > 0
	return out, nil
}

// running converts a running node's report, and adds the Lockstep-managed topics on its broker.
func (l *topicLister) running(ctx context.Context, report *adopt.ForeignReport) (*Topics, error) {
	out := topicsOf(report.Topics, report.Silent)
	infos, err := l.own.Topics(ctx)
	if err != nil {
		return nil, err
	}
	foreign := make(map[string]bool)
	for _, t := range report.Topics {
		for _, c := range t.Copies {
			foreign[t.Name] = foreign[t.Name] || c.Node == l.self
		}
	}
	for _, info := range infos {
		if !info.Internal && !foreign[info.Name] {
			out.Own = append(out.Own, info.Name)
		}
	}
	return out, nil
}

func nodeName(id int32) string { return fmt.Sprintf("node %d", id) }

func topicsOf(found []adopt.ForeignTopic, unreachable map[int32]string) *Topics {
	out := &Topics{Unreachable: make(map[string]string)}
	for id, why := range unreachable {
		out.Unreachable[nodeName(id)] = why
	}
	for _, f := range found {
		h := ForeignTopic{Topic: f.Name, Records: make(map[string]int64), Conflict: f.State == adopt.CopyConflict,
			NameTaken: f.State == adopt.CopyAside, Deleted: f.State == adopt.CopyDeleted, Unfinished: f.State == adopt.CopyUnfinished}
		for _, c := range f.Copies {
			if c.End > 0 || f.State == adopt.CopyEmpty || h.Unfinished {
				h.Records[nodeName(c.Node)] = c.Offsets
			}
		}
		if len(h.Records) > 0 {
			out.Foreign = append(out.Foreign, h)
		}
	}
	return out
}
