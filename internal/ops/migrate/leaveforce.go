package migrate

import (
	"context"
	"errors"
	"fmt"

	"lockstep/internal/adopt/decisions"
	"lockstep/internal/adopt/leaving"
	"lockstep/internal/adopt/standalone"
	"lockstep/internal/raft/raftnode"
)

// decideAlone is decide for a machine whose node cannot take part. The command itself notes that the node has left.
func (l *departure) decideAlone(ctx context.Context) error {
	kept, err := l.readKept(ctx)
	if errors.Is(err, standalone.ErrNoState) {
		return fmt.Errorf("%w, so nothing is changed. Only release 1.5.0 and later write it. Start the node, or begin a new cluster on "+
			"the broker's records as docs/operating/only-copy.md says, and leave without --force", err)
	}
	if err != nil {
		return fmt.Errorf("nothing is changed: %w", err)
	}
	l.admins = l.adminsOf(kept.Members)

	reports, err := l.checkEnded(ctx, kept.Members)
	if err != nil {
		return err
	}
	partial, err := l.findPartial(ctx, kept)
	if err != nil {
		return fmt.Errorf("nothing is changed: %w", err)
	}
	if err := l.sayReserved(ctx, kept); err != nil {
		return fmt.Errorf("nothing is changed: %w", err)
	}
	l.sayWhatIsMissing(kept, partial, reports)
	if !l.Confirm("Leave Lockstep now?") {
		return errDeclined
	}
	if _, err := l.checkEnded(ctx, kept.Members); err != nil { // the answer may have taken hours
		return err
	}

	return l.run(ctx, step{"", func(ctx context.Context) error {
		if err := l.noteBroker(ctx); err != nil {
			return err
		}
		left := leaving.State{Stage: leaving.Left, Kept: l.self(), Admins: l.admins, Forced: true, HandBack: true}
		if err := l.machine().Write(left); err != nil {
			return fmt.Errorf("the node cannot be kept from starting, so nothing is changed: %w; make data_dir writable", err)
		}
		return nil
	}})
}

// startStoppedBroker comes before the checks, which need the broker's process.
func (l *departure) startStoppedBroker(ctx context.Context) error {
	b, err := findOwnBroker(l.Broker, l.Config, l.ConfigFile)
	if err != nil {
		return fmt.Errorf("the broker is not found: %w\nIf systemd does not run it, pass --nodes-only", err)
	}
	l.Broker = Broker{Unit: b.Unit, File: b.File}
	return l.awaitPrivatePort(ctx, b.Unit)
}

// checkEnded fails if the cluster may still serve. It asks for a while, because nodes need a moment to notice a failure.
func (l *departure) checkEnded(ctx context.Context, members []standalone.Member) (reports map[int32]memberReport, err error) {
	err = l.retry(ctx, firstNodesWithin, func() (err error) {
		if l.ownNodeServes(ctx) {
			return errors.New("this machine's node serves clients: leave out --force, or stop the node if that does not succeed")
		}
		reports, err = l.askMembers(ctx, members)
		return err
	})
	if ctx.Err() != nil {
		return nil, errInterrupted
	}
	if err != nil {
		return nil, fmt.Errorf("nothing is changed: %w", err)
	}
	return reports, nil
}

func (l *departure) ownNodeServes(ctx context.Context) bool {
	st, _, err := l.Client.Status(ctx, l.Addr)
	if err != nil || !hasLeader(&st) {
		return false
	}
	own, err := l.Client.LeaveStatus(ctx, l.Addr)
	return err != nil || own.Stage == leaving.Open
}

func (l *departure) sayWhatIsMissing(kept standalone.State, partial []decisions.Partial, reports map[int32]memberReport) {
	l.say("The cluster ends for good, and the broker of node %d goes on with what it has.", l.self())
	l.say("The node last noted a change on the broker at %s.", kept.Written.Local().Format("2006-01-02 15:04:05 MST"))
	l.say("The broker may lack:")
	l.say("  - the configs, users and ACLs of the node's last 10 s, and offsets outside transactions, so consumers may repeat records")
	l.say("  - acknowledged records that it had not got yet, or that it has lost in a power cut")
	if len(reports) > 0 {
		l.say("  - all that the other nodes accepted while this node or its broker was down")
	}
	l.sayTransactions(partial)
	if kept.Incomplete != "" {
		l.say("Take care: at that time the broker %s.", kept.Incomplete)
	}
	l.sayGroups(kept.Groups)

	l.sayWhatBecomesOf(reports)
	cfg := l.Config
	if was, _ := raftnode.WasMember(cfg.DataDir, cfg.Cluster.ID, cfg.Node.ID, uint32(cfg.Raft.Groups)); was { // a damaged one does not count
		l.say("%q still has the node's state. You lose least if you start the cluster's nodes, and leave without --force.", cfg.DataDir)
	}
	l.sayChanges()
	l.say("Stop all applications before you answer, because no node can list them. One that keeps running may skip records or stall.")
}

func (l *departure) sayWhatBecomesOf(reports map[int32]memberReport) {
	unreachable := 0
	for _, id := range l.others() {
		if why := reports[id].unreachable; why != nil {
			unreachable++
			l.say("Node %d could not be asked: %s", id, why.Error())
		} else {
			l.say("Node %d runs, and serves no client. It ends too. It may have newer records, which lockstep recover there would keep.", id)
		}
	}
	if l.isMajority(unreachable) {
		l.say("Take care: those nodes are a majority. If they run now or start later, they serve clients as a cluster, beside this broker. " +
			"Continue only if you know that they are stopped, and keep them from starting.")
	}
}
