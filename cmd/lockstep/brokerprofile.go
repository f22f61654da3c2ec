package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"lockstep/configs"
	"lockstep/internal/broker"
	"lockstep/internal/monitor"
	"lockstep/internal/ops/doctor"
)

// profileCheck passes the result of brokerProfile to the doctor.
func profileCheck(cfg configs.Config, bc broker.Config, own *broker.Admin) doctor.Check {
	return doctor.ProfileCheck(func(ctx context.Context) (*broker.Profile, error) {
		return brokerProfile(ctx, cfg, bc, own)
	})
}

// brokerProfile returns the profile that the running node reports. If the node does not run,
// brokerProfile examines the broker and deletes the topics that it created for that.
func brokerProfile(ctx context.Context, cfg configs.Config, bc broker.Config, own *broker.Admin) (*broker.Profile, error) {
	if p := runningProfile(ctx, cfg.Admin); p != nil {
		if p.Transactions == broker.TransactionsDisabled() { // the operator's choice is no finding
			p.Transactions = broker.TransactionSupport{}
		}
		return p, nil
	}
	_, err := own.Topic(ctx, broker.ScratchTopic)
	fresh := errors.Is(err, broker.ErrNoTopic)
	p, err := broker.NewExaminer(bc, broker.ScratchOfDoctor).Examine(ctx)
	if err != nil {
		return nil, err
	}
	out := *p
	var examined sync.WaitGroup
	if cfg.Transactions.Enabled {
		examined.Go(func() {
			out.Transactions, _ = broker.NewTransactionExaminer(bc, broker.ScratchOfDoctor).Examine(ctx, p)
		})
	}
	out.Limitations, err = own.Limitations(ctx, "doctor")
	examined.Wait()
	if fresh && !slices.Contains(out.Limitations, broker.NoDeletion) {
		err = errors.Join(err, own.DeleteTopic(ctx, broker.ScratchTopic))
	}
	return &out, err
}

// runningProfile returns nil if the node does not run, or has no profile yet.
func runningProfile(ctx context.Context, cfg configs.Admin) *broker.Profile {
	client, err := ownAdmin(cfg)
	if err != nil {
		return nil
	}
	defer client.Close()
	st, _, err := client.Status(ctx, cfg.Listen)
	if err != nil {
		return nil
	}
	for _, n := range st.Nodes {
		if n.ID == st.NodeID {
			return n.Broker.Profile
		}
	}
	return nil
}

// printProfiles writes a line for each difference between a broker and Kafka.
func printProfiles(w io.Writer, st *monitor.Status) {
	for _, n := range st.Nodes {
		p := n.Broker.Profile
		if p == nil {
			continue
		}
		if p.AppendMode == broker.Serial {
			fmt.Fprintf(w, "  broker of node %d: append mode serial (%s): %s\n", n.ID, p.Reason, p.Effect)
		}
		for _, l := range p.AllLimitations() {
			fmt.Fprintf(w, "  broker of node %d: %s: %s\n", n.ID, l.What, l.Effect)
		}
	}
}
