package sharepartition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/fsm/sharestate"
	"lockstep/internal/raft/raftnode"
	"lockstep/proxy"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// catalogEntry is a share-partition as the catalog has it.
type catalogEntry struct {
	topic string
	group uint32
	start consumers.Start
}

// catalogEntries returns a share group's share-partitions (all groups' if name is nil), and the catalog's state epoch.
func (m *Manager) catalogEntries(name *string) (all map[sharestate.Key]catalogEntry, at sharestate.StateEpoch) {
	all = make(map[sharestate.Key]catalogEntry)
	m.node.Catalog().Read(func(s *fsm.Group) {
		at = s.StateEpoch()
		add := func(name string, topics consumers.SharedTopics) {
			for id, shared := range topics {
				t := s.Catalog.Topics[id]
				for n := range t.Opened {
					all[sharestate.Key{Group: name, TP: fsm.TP{Topic: id, Partition: n}}] = catalogEntry{t.Name, t.Groups[n], shared.StartOf(n)}
				}
			}
		}
		if name != nil {
			add(*name, s.Catalog.Consumers.Shared(*name))
			return
		}
		for name, topics := range s.Catalog.Consumers.ShareGroups() {
			add(name, topics)
		}
	})
	return all, at
}

// positionsIn returns the start offset and lag of each entry whose partition is in Raft group g.
func positionsIn(g *raftnode.Group, entries map[sharestate.Key]catalogEntry) map[sharestate.Key]proxy.SharePosition {
	all := make(map[sharestate.Key]proxy.SharePosition)
	g.Read(func(s *fsm.Group) {
		for k, o := range entries {
			log, open := s.LogOf(k.TP)
			if !open {
				continue
			}
			p := proxy.SharePosition{Topic: o.topic, Partition: k.TP.Partition, Start: o.start.Offset, Lag: -1}
			q := s.SharePartitions.Get(k)
			if q != nil && !q.StateEpoch.Before(o.start.StateEpoch) {
				p.Start = q.Start
				p.Done = q.DoneBelow(log.End)
			}
			if p.Start != consumers.Undecided {
				p.Start = max(p.Start, log.Start)
				p.Lag = max(log.End-p.Start-p.Done, 0)
				includeDeadLetters(&p, q, log)
			}
			all[k] = p
		}
	})
	return all
}

// includeDeadLetters shows records as unfinished while their dead letters are unwritten, as Kafka does. A backup and
// lockstep leave carry only the start offset, so these records are delivered again there, and not lost.
func includeDeadLetters(p *proxy.SharePosition, q *sharestate.SharePartition, log sharestate.Log) {
	if q == nil {
		return
	}

	if first, n := q.DeadLettersFrom(log.Start); n > 0 {
		p.Start = min(p.Start, first)
		p.Lag = min(p.Lag+n, log.End-p.Start)
		p.Done = log.End - p.Start - p.Lag
	}
}

// LedPositions returns a share group's positions (all groups' if name is nil) in a Raft group that this node leads. They reflect
// every acknowledgement confirmed before the call.
func (m *Manager) LedPositions(ctx context.Context, group uint32, name *string) (map[sharestate.Key]proxy.SharePosition, error) {
	if err := m.requests.ConfirmLeader(ctx, group); err != nil {
		return nil, err
	}
	if err := m.requests.CatalogCurrent(ctx); err != nil {
		return nil, err
	}
	entries, _ := m.catalogEntries(name)
	return positionsIn(m.node.Group(group), entries), nil
}

// LocalPositions returns a share group's positions as this node has applied them, in no order. They may lag behind the leaders'.
func (m *Manager) LocalPositions(name string) (all []proxy.SharePosition) {
	entries, _ := m.catalogEntries(&name)
	for _, g := range m.node.Groups() {
		all = slices.AppendSeq(all, maps.Values(positionsIn(g, entries)))
	}
	return all
}

// positionsRequest is the request of transport.MethodSharePositions.
type positionsRequest struct {
	RaftGroup  uint32 `json:"raft_group"`
	ShareGroup []byte `json:"share_group"`
}

// position is one element of the response.
type position struct {
	Topic     string `json:"t"`
	Partition int32  `json:"p"`
	Start     int64  `json:"s"`
	Lag       int64  `json:"l"`
	Done      int64  `json:"d"`
}

var sharePositionsCall = peercall.NewMethod[positionsRequest, []position](transport.MethodSharePositions, "a request for share-partitions")

func (m *Manager) handlePositions(ctx context.Context, q positionsRequest) (response []position, err error) {
	all, err := m.LedPositions(ctx, q.RaftGroup, new(string(q.ShareGroup)))
	for _, p := range all {
		response = append(response, position(p))
	}
	return response, err
}

// SharePositions implements proxy.ShareGroups. It asks each Raft group's leader once.
func (m *Manager) SharePositions(ctx context.Context, name string) (all []proxy.SharePosition, err error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	entries, _ := m.catalogEntries(&name)
	groups := make(map[int32]bool)
	for _, o := range entries {
		groups[int32(o.group)] = true
	}
	published, _ := m.view.Published()
	positions, errs := peercall.AskAll(slices.Collect(maps.Keys(groups)), func(group int32) ([]position, error) {
		leader := published.Leaders[group]
		q := positionsRequest{uint32(group), []byte(name)}
		switch {
		case leader <= 0:
			return nil, errors.New("it has no leader")
		case leader == m.cfg.Self:
			return m.handlePositions(ctx, q)
		default:
			return sharePositionsCall.Ask(ctx, m.node, leader, q)
		}
	})
	for group := range groups {
		if errs[group] != nil {
			return nil, fmt.Errorf("ask Raft group %d for its share-partitions: %w", group, errs[group])
		}
		for _, p := range positions[group] {
			all = append(all, proxy.SharePosition(p))
		}
	}
	slices.SortFunc(all, func(a, b proxy.SharePosition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return all, nil
}
