package doctor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"lockstep/configs"
	"lockstep/internal/admin"
	"lockstep/internal/adopt"
	"lockstep/internal/broker"
	"lockstep/internal/node"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/transport/peercall"
)

// brokerSet compares the topics and settings of the nodes' brokers. It asks the node, or the brokers themselves if the node is down.
type brokerSet struct {
	self       int32
	peerCount  int
	admin      configs.Admin
	firstStart bool // the node was never started
	local      brokerClients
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
func otherBrokers(args []string, self int32, local configs.Broker, cfg broker.Config) (map[int32]brokerClients, error) {
	out := make(map[int32]brokerClients)
	for _, arg := range args {
		id, addr, ok := strings.Cut(arg, "=")
		n, err := strconv.ParseInt(id, 10, 32)
		if !ok || err != nil || n < 1 || int32(n) == self {
			return nil, fmt.Errorf("--brokers %q: name another node and its broker, as in 2=HOST:PORT", arg)
		}
		cfg.BootstrapServer = addr
		if cfg.TLS != nil {
			if cfg.TLS, err = node.BrokerTLS(local.SSL, addr); err != nil {
				return nil, err
			}
		}
		out[int32(n)] = newBrokerClients(cfg)
	}
	return out, nil
}

func (set *brokerSet) listTopics(ctx context.Context) (*Topics, error) {
	client, err := admin.OwnClient(set.admin)
	if err != nil {
		return nil, err
	}
	defer client.Close()

	if self := runningNode(ctx, set.admin); self.MustBeReplaced() {
		return &Topics{NodeIsRejected: true}, nil
	}

	report, err := client.Foreign(ctx, set.admin.Listen)
	switch {
	case err == nil:
		return set.topicsFromReport(ctx, report)
	case !errors.Is(err, syscall.ECONNREFUSED):
		return nil, err
	}
	localTopics, err := foreigntopics.AllTopics(ctx, set.local)
	if err != nil {
		return nil, err
	}
	if !set.firstStart {
		return &Topics{UnclassifiedCount: len(localTopics)}, nil
	}

	byNode, errs := peercall.AskAll(slices.Collect(maps.Keys(set.others)), func(id int32) ([]foreigntopics.ForeignTopic, error) {
		return foreigntopics.AllTopics(ctx, set.others[id])
	})
	byNode[set.self] = localTopics
	unreachable := make(map[int32]string)
	for id, err := range errs {
		unreachable[id] = err.Error()
	}
	out := topicsOf(adopt.CompareForeign(byNode), unreachable)
	out.AskedOnlyLocal = len(set.others) == 0 && set.peerCount > 0
	return out, nil
}

// topicsFromReport converts a running node's report, and adds the topics that Lockstep manages on the local broker.
func (set *brokerSet) topicsFromReport(ctx context.Context, report *adopt.ForeignReport) (*Topics, error) {
	out := topicsOf(report.Topics, report.Silent)
	infos, err := set.local.Topics(ctx)
	if err != nil {
		return nil, err
	}
	foreign := make(map[string]bool)
	for _, t := range report.Topics {
		for _, c := range t.Copies {
			foreign[t.Name] = foreign[t.Name] || c.Node == set.self
		}
	}
	for _, info := range infos {
		if !info.Internal && !foreign[info.Name] {
			out.ManagedNames = append(out.ManagedNames, info.Name)
		}
	}
	return out, nil
}

func nodeName(id int32) string { return fmt.Sprintf("node %d", id) }

func topicsOf(found []adopt.ForeignTopic, unreachable map[int32]string) *Topics {
	out := &Topics{BrokerErrors: make(map[string]string)}
	for id, why := range unreachable {
		out.BrokerErrors[nodeName(id)] = why
	}
	for _, f := range found {
		h := UnmanagedTopic{Topic: f.Name, OffsetCounts: make(map[string]int64), State: f.State}
		for _, c := range f.Copies {
			if c.End > 0 || f.State == adopt.CopyEmpty || f.State == adopt.CopyUnfinished {
				h.OffsetCounts[nodeName(c.Node)] = c.Offsets
			}
		}
		if len(h.OffsetCounts) > 0 {
			out.UnmanagedTopics = append(out.UnmanagedTopics, h)
		}
	}
	return out
}
