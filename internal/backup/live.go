package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/backup/format"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/groups/sharepartition"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/repair"
	"lockstep/kafkawire"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// Requests waits until the local catalog is current, and submits Raft commands.
type Requests interface {
	CatalogCurrent(ctx context.Context) error
	Submit(ctx context.Context, group uint32, kind fsm.Kind, body any) (fsm.Result, error)
}

// Live implements Cluster for a running node.
type Live struct {
	Self            int32
	ClusterID       string
	Node            *raftnode.Node
	Monitor         *monitor.Monitor
	Views           *clientview.Publisher
	Requests        Requests
	SharePartitions *sharepartition.Manager
	// Defaults returns the default topic configs, or nil while they are unknown.
	Defaults func() map[string]string
	// Excludes reports whether backup.exclude leaves a topic out.
	Excludes func(topic string) bool
	// ReadStretch reads consecutive batches from a node's replica (repair.Fetcher.Read).
	ReadStretch func(ctx context.Context, node int32, tp fsm.TP, from int64) (repair.Stretch, error)
}

// Serve registers the peer call for log ends. Every node serves it, with or without backup.to.
func (l *Live) Serve() {
	logEndsCall.Handle(l.Node, l.groupLogs)
}

// Folder returns the cluster's folder in the store, or "" until the catalog has the random seed that is part of the folder's name.
func (l *Live) Folder() (folder string) {
	var stored fsm.BackupNotes
	l.Node.Catalog().Read(func(g *fsm.Group) {
		folder = l.origin(g.Catalog)
		stored = g.Catalog.Backup
	})
	n, _ := readNotes(stored) // the uploader reports this error
	return folder + n.Fork.Suffix
}

func (l *Live) CommitNotes(ctx context.Context, notes fsm.BackupNotes) error {
	_, err := l.Requests.Submit(ctx, fsm.CatalogGroup, fsm.KindNoteBackup, notes)
	return err
}

func (l *Live) Restoring(ctx context.Context) (restoring bool, err error) {
	if err := l.Requests.CatalogCurrent(ctx); err != nil {
		return false, err
	}
	l.Node.Catalog().Read(func(g *fsm.Group) { restoring = g.Catalog.RestoresTopicInUse() })
	return restoring, nil
}

func (l *Live) origin(c *fsm.Catalog) string {
	if c.TopicSeed == 0 {
		return ""
	}
	return format.ClusterFolder(l.ClusterID, uint64(c.TopicSeed))
}

func (l *Live) Catalog(ctx context.Context) (*Catalog, error) {
	if err := l.Requests.CatalogCurrent(ctx); err != nil {
		return nil, err
	}
	c := &Catalog{LatestTxns: make(map[int64]LatestTxn), DataDirs: make(map[int32]string), DataDirMoved: make(map[int32]bool)}
	announced := l.Monitor.Announcements()
	var offsets []format.Entry[format.GroupTP, format.Offset] // filling a map would hold the catalog's lock for longer
	published, _ := l.Views.Published()
	var replacing bool
	l.Node.Catalog().Read(func(g *fsm.Group) {
		replacing = g.Catalog.ReplacesTopic()
		c.Origin = l.origin(g.Catalog)
		c.NextWriter = g.Catalog.Transactions.NextWriter(uint64(g.Catalog.TopicSeed), g.Recovery)
		c.State = copyCatalog(g, published.HighestTerm())
		c.Notes = g.Catalog.Backup
		for id := range g.Catalog.Nodes {
			// A starting node announces its data_dir soon.
			c.DataDirs[id] = ""
			if announced[id] != nil && announced[id].Place != "" {
				c.DataDirs[id] = announced[id].Place
				c.DataDirMoved[id] = announced[id].Moved
			}
		}
		for t := range g.Catalog.Transactions.All() {
			if t.Current.Number != 0 {
				c.LatestTxns[t.Current.Producer] = LatestTxn{t.Current.Turn, t.Outcome}
			}
		}
		for name, group := range g.Catalog.Consumers.Groups {
			for tp, o := range group.Offsets {
				offsets = append(offsets, format.Entry[format.GroupTP, format.Offset]{
					Key: format.GroupTP{Group: format.Bytes(name), TP: format.TP(tp)}, Value: format.Offset{Offset: o.Offset, Metadata: format.Bytes(o.Metadata)}})
			}
		}
	})
	if replacing {
		return nil, errReplacing
	}
	c.setOffsets(offsets, l.Excludes)
	c.State.Cluster.Defaults = l.Defaults()
	if c.Origin == "" || c.State.Cluster.Defaults == nil {
		return nil, errNotInitialized
	}
	return c, nil
}

// setOffsets gives the state the groups' offsets, and leaves out the excluded topics with theirs.
func (c *Catalog) setOffsets(offsets []format.Entry[format.GroupTP, format.Offset], excludes func(topic string) bool) {
	leftOut := make(map[uint64]bool)
	c.State.Excluded = make(map[string]bool)
	for id, t := range c.State.Topics {
		if excludes(t.Name) {
			leftOut[id] = true
			c.State.Excluded[t.Name] = true
			delete(c.State.Topics, id)
		}
	}

	c.State.Offsets = make(map[format.GroupTP]format.Offset, len(offsets))
	for _, e := range offsets {
		if !leftOut[e.Key.Topic] {
			c.State.Offsets[e.Key] = e.Value
		}
	}
}

// errReplacing postpones a point that would have neither the old topic nor the new one, and would yet be complete.
var errReplacing = errors.New("lockstep rebuild is adopting a topic again")

var errNoLeader = errors.New("it has no leader")

var errNotInitialized = errors.New("the cluster has not begun yet, or the broker has not reported its default topic configs")

// copyCatalog returns the part of a point's state that comes from the catalog. term is clientview.Published.HighestTerm.
func copyCatalog(g *fsm.Group, term uint64) format.State {
	c := g.Catalog
	s := format.State{Cluster: format.Cluster{RecoveryNumber: g.Recovery, CatalogVersion: c.Version, NextProducer: c.NextProducer()},
		Topics: make(map[uint64]format.Topic, len(c.Topics)), ACLs: make(map[kafkawire.ACL]bool),
		Quotas: make(map[kafkawire.Quota]float64), Users: make(map[kafkawire.User]format.Bytes)}
	s.Cluster.Authorizer = c.Authorizer != fsm.AuthorizerNone
	for id, t := range c.Topics {
		if t.State == fsm.TopicDeleting || t.Opened == 0 {
			continue
		}
		copied := format.Topic{Name: t.Name, Partitions: t.Opened, Config: t.Config, ReplicationFactor: t.ShownFactor()}
		if t.KnownAs != nil {
			copied.Epochs = t.KnownAs.Epochs
		}
		if term > 0 {
			s.Cluster.LeaderEpoch = max(s.Cluster.LeaderEpoch, t.HighestEpoch(term))
		}
		s.Topics[id] = copied
	}
	s.GroupConfigs = make(map[format.Bytes]map[string]string)
	for group, config := range c.Consumers.Configs {
		s.GroupConfigs[format.Bytes(group)] = config
	}
	copyRules(s.ACLs, c.Access.ACLs, func(fsm.Rule) bool { return true })
	copyRules(s.Quotas, c.Access.Quotas, func(r fsm.Rule) float64 { return r.Value })
	copyRules(s.Users, c.Access.Users, func(r fsm.Rule) format.Bytes { return format.Bytes(r.Encrypted) })
	return s
}

func copyRules[K comparable, V any](to map[K]V, rules map[K]fsm.Rule, value func(fsm.Rule) V) {
	for k, r := range rules {
		if !r.Deleted {
			to[k] = value(r)
		}
	}
}

func (l *Live) Logs(ctx context.Context) (all map[fsm.TP]Log, lastErr error) {
	published, _ := l.Views.Published()
	var groups []int32
	for _, g := range l.Node.Groups() {
		groups = append(groups, int32(g.ID))
	}
	logs, errs := peercall.AskAll(groups, func(group int32) ([]Log, error) {
		switch leader := published.Leaders[group]; {
		case leader <= 0:
			return nil, errNoLeader
		case leader == l.Self:
			return l.groupLogs(ctx, uint32(group))
		default:
			return logEndsCall.Ask(ctx, l.Node, leader, uint32(group))
		}
	})
	all = make(map[fsm.TP]Log)
	for _, group := range groups {
		if errs[group] != nil {
			lastErr = fmt.Errorf("ask Raft group %d for its log ends: %w", group, errs[group])
		}
		for _, log := range logs[group] {
			all[log.TP] = log
		}
	}
	return all, lastErr
}

var logEndsCall = peercall.NewMethod[uint32, []Log](transport.MethodLogEnds, "a request for log ends")

// groupLogs returns the log bounds of a Raft group's partitions, once a majority has confirmed that this node is its leader.
func (l *Live) groupLogs(ctx context.Context, group uint32) (logs []Log, err error) {
	positions, err := l.SharePartitions.LedPositions(ctx, group, nil)
	if err != nil {
		return nil, err
	}
	starts := make(map[fsm.TP][]format.Entry[format.Bytes, int64])
	for k, p := range positions {
		starts[k.TP] = append(starts[k.TP], format.Entry[format.Bytes, int64]{Key: format.Bytes(k.Group), Value: p.Start})
	}
	l.Node.Group(group).Read(func(g *fsm.Group) {
		logs = make([]Log, 0, len(g.Partitions))
		for tp, p := range g.Partitions {
			log := Log{TP: tp, Start: p.LogStart, End: p.NextOffset, ReservedEnd: p.ReservedEnd, Hash: p.Hash, ShareOffsets: starts[tp]}
			if o := g.Topics[tp.Topic]; o != nil {
				log.UnhashedBelow = o.Adopted.Unhashed(tp.Partition)
			}
			if i := slices.IndexFunc(p.HashPoints, func(h partlog.HashPoint) bool { return h.Offset >= p.LogStart }); i >= 0 {
				log.FirstHashOffset = p.HashPoints[i].Offset
				log.FirstHash = p.HashPoints[i].Hash
			}
			logs = append(logs, log)
		}
	})
	return logs, nil
}

func (l *Live) Sources(tp fsm.TP) []int32 { return append([]int32{l.Self}, l.Monitor.Sources(tp)...) }

func (l *Live) Read(ctx context.Context, node int32, tp fsm.TP, from int64) (repair.Stretch, error) {
	return l.ReadStretch(ctx, node, tp, from)
}

func (l *Live) Now() (time.Time, bool) { return l.Monitor.ClusterTime() }
