package node

import (
	"context"
	"errors"
	"fmt"

	"lockstep/internal/broker"
	"lockstep/internal/cluster/diskspace"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/throttle"
)

// logConnections are the connections to the local broker. Replica copies have their own, so they never delay regular appends.
type logConnections struct {
	appender     *broker.Appender
	appenders    []*broker.Appender // one per copy session, followed by appender
	copyReaders  *broker.Readers
	scrubReaders *broker.Readers
}

func newLogConnections(cfg broker.Config) *logConnections {
	c := &logConnections{copyReaders: broker.NewReaders(cfg, repair.RequestsAtOnce), scrubReaders: broker.NewReaders(cfg, repair.VerifiedAtOnce)}
	for range apply.CopySessions + 1 {
		c.appenders = append(c.appenders, broker.NewAppender(cfg))
	}
	c.appender = c.appenders[apply.CopySessions]
	return c
}

// copySession implements apply.Config.CopySession.
func (c *logConnections) copySession(ctx context.Context, n int) (apply.Session, error) {
	s, err := c.appenders[n].Session(ctx)
	if err != nil {
		return nil, fmt.Errorf("open an append session: %w", err)
	}
	return s, nil
}

func (c *logConnections) dropAppends(cause error) {
	for _, a := range c.appenders {
		a.Drop(cause)
	}
}

func (c *logConnections) setAppendMode(m broker.AppendMode) {
	for _, a := range c.appenders {
		a.SetMode(m)
	}
}

func (c *logConnections) close() error {
	err := errors.Join(c.copyReaders.Close(), c.scrubReaders.Close())
	for _, a := range c.appenders {
		err = errors.Join(err, a.Close())
	}
	return err
}

// copiedBroker implements repair.CopyBroker.
type copiedBroker struct{ *localBroker }

func (b copiedBroker) Range(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) ([]byte, int64, error) {
	return b.copyReaders.Range(ctx, topic, partition, from, to, maxBytes)
}

func (b copiedBroker) RangeWithTxnStatus(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) ([]byte, int64, broker.TxnStatuses, error) {
	return b.copyReaders.RangeWithTxnStatus(ctx, topic, partition, from, to, maxBytes)
}

// throttleReports returns the client load that the other nodes with a broker report. It drives the throttling of replica copies.
func (n *Node) throttleReports() (all []*throttle.Report) {
	for id, a := range n.parts.Monitor.Announcements() {
		if id != n.cfg.Node.ID && !a.Broker.Witness && a.Recovery != nil && a.Recovery.Throttle != nil {
			all = append(all, a.Recovery.Throttle)
		}
	}
	return all
}

func (n *Node) runThrottle(ctx context.Context) {
	n.throttle.Awaited = func() bool { return n.parts.Publisher.CopyAwaited(n.topicDefaults) }
	n.throttle.Run(ctx, n.throttleReports, n.parts.Requests.ProducersWait)
}

// spoolLimit implements apply.Config.SpoolLimit.
func (n *Node) spoolLimit(held int64) int64 {
	total := int64(n.cfg.Recovery.SpoolBytes)
	if total == 0 {
		total = int64(n.cfg.Raft.Log.LogLimitBytes) / 2
		if disk, err := diskspace.Stat(n.cfg.DataDir); err == nil {
			total = (disk.Free + held) / 4
		}
	}
	return spoolShare(total, n.dataDirSpare(), held, int64(len(n.raft.Groups())))
}

// spoolShare returns the limit of a Raft group's spool, which now has held bytes. The groups get equal parts of the total limit,
// and of the space above disk.reserve.
func spoolShare(total, spare, held, groups int64) int64 {
	return max(1, min(total/groups, held+spare/groups)) // 0 would be no limit
}

// dataDirSpare returns the space above disk.reserve on the disk of data_dir.
func (n *Node) dataDirSpare() int64 { return n.safe.disk.DataDirSpare() }

// admitRestored implements restore.Config.Take.
func (n *Node) admitRestored(ctx context.Context, bytes int64, show func(why string)) error {
	n.applier.NoteRestored(bytes)
	return n.awaitRoom(ctx, bytes, show)
}
