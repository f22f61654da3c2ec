package node

import (
	"context"
	"errors"
	"fmt"

	"lockstep/internal/apply"
	"lockstep/internal/broker"
	"lockstep/internal/repair"
	"lockstep/internal/throttle"
)

// copyConnections are those over which copies read and write the local broker. No lane waits behind them.
type copyConnections struct {
	readers   *broker.Readers
	appenders [apply.CopySessions]*broker.Appender
}

func newCopyConnections(cfg broker.Config) *copyConnections {
	c := &copyConnections{readers: broker.NewReaders(cfg, repair.AnswersAtOnce)}
	for i := range c.appenders {
		c.appenders[i] = broker.NewAppender(cfg)
	}
	return c
}

// session implements apply.Config.CopySession.
func (c *copyConnections) session(ctx context.Context, n int) (apply.Session, error) {
	s, err := c.appenders[n].Session(ctx)
	if err != nil {
		return nil, fmt.Errorf("open an append session: %w", err)
	}
	return s, nil
}

func (c *copyConnections) drop(cause error) {
	for _, a := range c.appenders {
		a.Drop(cause)
	}
}

func (c *copyConnections) setMode(m broker.AppendMode) {
	for _, a := range c.appenders {
		a.SetMode(m)
	}
}

func (c *copyConnections) close() error {
	err := c.readers.Close()
	for _, a := range c.appenders {
		err = errors.Join(err, a.Close())
	}
	return err
}

// copiedBroker implements repair.CopyBroker.
type copiedBroker struct{ *localBroker }

func (b copiedBroker) Range(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) ([]byte, int64, error) {
	return b.copies.readers.Range(ctx, topic, partition, from, to, maxBytes)
}

func (b copiedBroker) RangeWithFates(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) ([]byte, int64, broker.Fates, error) {
	return b.copies.readers.RangeWithFates(ctx, topic, partition, from, to, maxBytes)
}

// throttleReports returns what the other nodes with a broker say of their clients.
func (n *Node) throttleReports() (all []*throttle.Report) {
	for id, a := range n.parts.Monitor.Announcements() {
		if id != n.cfg.Node.ID && !a.Broker.Witness && a.Recovery != nil {
			all = append(all, a.Recovery.Throttle)
		}
	}
	return all
}
