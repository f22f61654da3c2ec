package node

import (
	"context"
	"errors"
	"fmt"

	"lockstep/internal/broker"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/throttle"
)

// logConnections are the connections to the local broker. Replica copies have their own, so they never delay regular appends.
type logConnections struct {
	appender    *broker.Appender
	appenders   []*broker.Appender // one per copy session, followed by appender
	copyReaders *broker.Readers
}

func newLogConnections(cfg broker.Config) *logConnections {
	c := &logConnections{copyReaders: broker.NewReaders(cfg, repair.RequestsAtOnce)}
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
	err := c.copyReaders.Close()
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
		if id != n.cfg.Node.ID && !a.Broker.Witness && a.Recovery != nil {
			all = append(all, a.Recovery.Throttle)
		}
	}
	return all
}
