package adopt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/stall"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// Each broker has the records, and package standalone keeps its committed offsets current. When Lockstep is removed (lockstep
// leave), a node writes those once more, ends the transactions, and gives the broker's topics their own configs.

// leaveTimeout is how long a node may take for one consumer group or topic.
const leaveTimeout = 5 * time.Minute

// LeaveReport is the outcome on one node's broker.
type LeaveReport struct {
	Groups  int `json:"groups"`  // consumer groups whose offsets the broker now has
	Offsets int `json:"offsets"` // partitions, of all consumer groups together
	// Missing counts partitions that the broker does not have.
	Missing int `json:"missing,omitempty"`
	// Occupied are consumer groups that still have members, and so may commit again.
	Occupied []string `json:"occupied,omitempty"`
	// Again counts the records that a share group has finished, and that the broker will redeliver.
	Again int64 `json:"delivered_again,omitempty"`
	// Unsupported are share groups, and groups with configs, that the broker is too old for.
	Unsupported []string `json:"unsupported_groups,omitempty"`
	// Streams are streams groups that need Kafka 4.2.1 or later, which the broker is not known to be.
	Streams []string `json:"streams_groups,omitempty"`
	// Unserved are consumer groups with an offset that Missing counts.
	Unserved []string `json:"groups_with_missing_partitions,omitempty"`
	// Transactions are the transactional ids with an open transaction. Only the node that took the request names them.
	Transactions []string `json:"open_transactions,omitempty"`
	// Busy are topics that keep Lockstep's settings on the broker, because they are being written to.
	Busy []string `json:"busy_topics,omitempty"`
	// WithFillers counts the topics in which the broker may have fillers: placeholder batches that pad offset gaps.
	WithFillers int `json:"topics_with_fillers,omitempty"`
	// Loaded counts the partitions' folders that the node has made, and the broker does not own.
	Loaded int    `json:"loaded_folders,omitempty"`
	Error  string `json:"error,omitempty"`
}

// Leave commits the offsets of all consumer groups to the brokers of all nodes, as the catalog
// has them now. It may be called again. Any goroutine.
func (a *Adopter) Leave(ctx context.Context, o LeaveRequest) map[int32]LeaveReport {
	if o.EndTransactions {
		if err := a.abortAll(ctx); err != nil {
			return map[int32]LeaveReport{a.cfg.Self: {Error: err.Error()}}
		}
	}
	announced := a.view.Announcements()
	reports, errs := peercall.AskAll(a.node.WithBroker(a.node.Peers()), func(id int32) (LeaveReport, error) {
		switch {
		case id == a.cfg.Self:
			return a.leaveHere(ctx, o), nil
		case announced[id] == nil:
			return LeaveReport{}, errors.New("the node is unreachable: start it")
		}
		return leaveCall.Ask(ctx, a.node, id, o) // the peer applies leaveTimeout
	})
	for id, err := range errs {
		reports[id] = LeaveReport{Error: err.Error()}
	}

	own := reports[a.cfg.Self]
	a.noteOpenTransactions(ctx, &own)
	reports[a.cfg.Self] = own
	return reports
}

// IsComplete reports whether the broker has all that it needs to run alone.
func (r LeaveReport) IsComplete() bool {
	return r.Error == "" && len(r.Occupied)+len(r.Unsupported)+len(r.Transactions)+len(r.Busy) == 0
}

// StreamsAdvice returns what an operator must check before these streams groups run on the broker.
func StreamsAdvice(groups []string) string {
	return fmt.Sprintf("the streams groups %q need Kafka 4.2.1 or later, so upgrade an older broker before their applications start. "+
		"Kafka 4.2.0 may otherwise fail to load its group coordinator, also for other groups (KAFKA-20254)", groups)
}

// LeaveForGood gives this node's broker the last records and offsets, while no node serves clients. The broker's configs stay until
// the node has ended (standalone.HandBack). awaitRecords returns when the broker has every committed record.
func (a *Adopter) LeaveForGood(ctx context.Context, awaitRecords func(context.Context) error) LeaveReport {
	if err := a.abortAll(ctx); err != nil {
		return LeaveReport{Error: err.Error()}
	}

	wait, cancel := context.WithTimeout(ctx, markersTimeout)
	defer cancel()
	if err := awaitRecords(wait); err != nil {
		return LeaveReport{Error: err.Error()}
	}

	ctx, cancel = stall.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	r, err := a.commitToBroker(ctx, true)
	if err == nil && len(r.Unserved) > 0 { // the replica may be served again before awaitComplete looks
		err = fmt.Errorf("the broker's offsets of the groups %q are not current, because the node does not serve all their partitions", r.Unserved)
	}
	if err = errors.Join(err, a.checkDeadLettersWritten(), a.awaitComplete(ctx)); err != nil {
		r.Error = err.Error()
	}
	if a.cfg.NeedsLogDir != nil {
		r.WithFillers, r.Loaded = a.cfg.NeedsLogDir()
	}
	a.noteOpenTransactions(ctx, &r)
	return r
}

func (a *Adopter) noteOpenTransactions(ctx context.Context, r *LeaveReport) {
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()

	var err error
	if r.Transactions, err = a.openTransactions(ctx); err != nil {
		r.Error = cmp.Or(r.Error, err.Error())
	}
}

var leaveCall = peercall.NewMethod[LeaveRequest, LeaveReport](transport.MethodLeave, "the request to leave")

// handleLeave serves leaveCall.
func (a *Adopter) handleLeave(ctx context.Context, o LeaveRequest) (LeaveReport, error) {
	return a.leaveHere(ctx, o), nil
}

func (a *Adopter) leaveHere(ctx context.Context, o LeaveRequest) LeaveReport {
	if err := a.checkDeadLettersWritten(); err != nil && !o.Backup {
		return LeaveReport{Error: err.Error()}
	}

	ctx, cancel := stall.WithTimeout(ctx, leaveTimeout)
	defer cancel()

	ended := a.handBackTransactions(ctx, o)
	r, err := a.commitToBroker(ctx, o.Backup)
	err = errors.Join(ended, err)
	if !o.Backup {
		err = errors.Join(err, a.awaitComplete(ctx))
	}
	if a.cfg.HandBackRetention != nil {
		err = errors.Join(err, a.cfg.HandBackRetention(ctx))
	}
	if a.cfg.HandBackSettings != nil && !o.Backup {
		busy, failed := a.cfg.HandBackSettings(ctx)
		r.Busy = busy
		err = errors.Join(err, failed)
		r.WithFillers, r.Loaded = a.cfg.NeedsLogDir()
	}
	if err != nil {
		r.Error = err.Error()
	}
	return r
}

// commitToBroker gives the local broker the catalog's offsets. Unless ignoreMembers is set, it reports the groups with members,
// which will commit again.
func (a *Adopter) commitToBroker(ctx context.Context, ignoreMembers bool) (LeaveReport, error) {
	if a.cfg.Flush == nil {
		return LeaveReport{}, errors.New("the node has no broker")
	}
	f, err := a.cfg.Flush(ctx)
	r := LeaveReport{Groups: f.Groups, Offsets: f.Offsets, Missing: f.Missing, Again: f.Again, Occupied: f.Occupied, Unsupported: f.Unsupported,
		Streams: f.Streams, Unserved: f.Unserved}
	if err != nil {
		return r, err
	}

	if !ignoreMembers {
		r.Occupied = slices.Compact(slices.Sorted(slices.Values(append(r.Occupied, a.groupsWithMembers()...))))
	}
	a.log.Info("wrote the consumer groups' committed offsets to the broker", "groups", r.Groups, "offsets", r.Offsets, "groups-with-members", len(r.Occupied))
	return r, nil
}

// groupsWithMembers leaves out those that have nothing to hand over.
func (a *Adopter) groupsWithMembers() (names []string) {
	a.node.Catalog().Read(func(g *fsm.Group) {
		for name, group := range g.Catalog.Consumers.Groups {
			if group.HasMembers() && len(group.Offsets)+len(group.Shared) > 0 {
				names = append(names, name)
			}
		}
	})
	return names
}
