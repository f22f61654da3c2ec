package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/fsm"
	"lockstep/internal/admin"
	"lockstep/internal/adopt"
	"lockstep/internal/adopt/leaving"
	"lockstep/internal/cluster/status"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/progress"
	"lockstep/internal/sys/watch"
)

const (
	// nodesWithin is how long the nodes get to come up, as after a reboot.
	nodesWithin = 2 * time.Minute
	// firstNodesWithin is shorter, so that a first run tells the operator soon what is wrong.
	firstNodesWithin = 15 * time.Second
	// readyWithin is how long the kept broker may take to become ready. The broker remembers the members of groups from before
	// the migration for a session timeout after each of its starts.
	readyWithin = 2 * time.Minute
	repeatEvery = time.Second
)

// retry returns nil as soon as try does. It shows the failures as progress, and returns the last one after the timeout.
func (l *departure) retry(ctx context.Context, timeout time.Duration, try func() error) error {
	bar := progress.Start(l.Progress, "waiting")
	defer bar.Done()

	for end := time.Now().Add(timeout); ; {
		err := try()
		if err == nil {
			return nil
		}
		why, _, _ := strings.Cut(err.Error(), "\n")
		bar.Set(0, 0, why)
		if time.Now().After(end) || !watch.Pause(ctx, repeatEvery) {
			return err
		}
	}
}

// awaitNodes finds the admin addresses of all nodes, once all are up and the kept broker is complete.
func (l *departure) awaitNodes(ctx context.Context, timeout time.Duration) error {
	return l.retry(ctx, timeout, func() error {
		admins, err := l.findNodes(ctx)
		if err == nil {
			l.admins = admins
		}
		return err
	})
}

func (l *departure) findNodes(ctx context.Context) (map[int32]string, error) {
	st, _, err := l.Client.Status(ctx, l.Addr)
	switch {
	case err != nil:
		return nil, fmt.Errorf("this machine's node does not respond, so start it: %s\nIf it cannot start, add --force", err.Error())
	case st.NodeID != l.self():
		return nil, fmt.Errorf("%s belongs to node %d, and this machine has node %d: leave out --admin", l.Addr, st.NodeID, l.self())
	}

	admins := map[int32]string{l.self(): l.Addr}
	for i := range st.Nodes {
		n := &st.Nodes[i]
		if err := checkNode(&st, n); err != nil {
			return nil, err
		}
		if n.ID == l.self() {
			continue
		}
		admins[n.ID] = admin.RegisteredURL(n.Admin)
		if theirs, _, err := l.Client.Status(ctx, admins[n.ID]); err != nil || theirs.NodeID != n.ID || theirs.ClusterID != st.ClusterID {
			return nil, fmt.Errorf("node %d does not respond at %s: let this machine reach its admin port", n.ID, admins[n.ID])
		}
	}
	return admins, checkKept(&st)
}

// checkNode demands every node, because one that is not told could serve clients later.
func checkNode(st *status.Cluster, n *status.Node) error {
	switch {
	case n.Membership != "":
		return fmt.Errorf("node %d is %s: wait for that, or run lockstep members remove %[1]d", n.ID, n.Membership)
	case !n.Alive:
		return fmt.Errorf("node %d is down: start it, or run lockstep members remove %[1]d if it is lost; if a majority is lost, add --force", n.ID)
	case n.Problem != "":
		return fmt.Errorf("node %d takes no part in the cluster: %s\nIf the cluster cannot be repaired, add --force", n.ID, n.Problem)
	case n.ID == st.NodeID && n.Broker.State != "up":
		return fmt.Errorf("the broker of node %d is %s: start it", n.ID, n.Broker.State)
	}
	return nil
}

func checkKept(st *status.Cluster) error {
	if st.FeatureLevel < fsm.MinServingLevel { // older nodes do not list their clients
		return errors.New("not every node is known to run release 1.5.0 or later: upgrade all nodes")
	}
	for _, g := range st.Groups {
		if g.Placed != nil && !slices.Contains(g.Placed, st.NodeID) {
			return fmt.Errorf("this broker does not have the partitions of Raft group %d: keep another broker, or reassign them", g.Group)
		}
		for _, m := range g.Members {
			if m.Node == st.NodeID && len(m.Quarantined) > 0 {
				return quarantineRefusal(st, m)
			}
		}
	}
	for _, p := range st.Safety.Partitions {
		if slices.Contains(p.Incomplete, st.NodeID) {
			return fmt.Errorf("this broker has no complete replica of %s: wait with lockstep status --wait 1h, or keep another broker", p.Name())
		}
	}
	return nil
}

// quarantineRefusal refuses even if the broker has every record so far, because one more write would wait in the Raft log for ever.
func quarantineRefusal(st *status.Cluster, own status.Replica) error {
	topic := "TOPIC"
	if i := slices.IndexFunc(own.Offline, func(p apply.PartitionStatus) bool { return p.State == replicastate.Quarantined }); i >= 0 {
		topic = own.Offline[i].Topic
	}

	next := "run lockstep rebuild " + topic + " on this machine"
	if len(st.Nodes) > 1 {
		next += ", or keep another broker"
	}
	return fmt.Errorf("this node quarantines %s\nNothing is changed. To serve the topic again, %s. lockstep status has the details", own.Quarantined[0], next)
}

// addrOf prefers the address of this machine's node that the operator has named.
func (l *departure) addrOf(id int32) string {
	if id == l.self() {
		return l.Addr
	}
	return l.admins[id]
}

// setStage tells one node. Only the kept node needs the addresses.
func (l *departure) setStage(ctx context.Context, id int32, stage leaving.Stage) error {
	if l.state.Forced && id != l.self() {
		if err := l.closeIfIdle(ctx, id); err != nil {
			return err
		}
	}

	next := leaving.State{Stage: stage, Kept: l.self()}
	if id == l.self() {
		next.Admins = l.admins
	}
	return l.Client.SetStage(ctx, l.addrOf(id), id, next, l.DisconnectClients)
}

// tellOthers tells all other nodes at once, and returns the failures by node.
func (l *departure) tellOthers(ctx context.Context, stage leaving.Stage) map[int32]error {
	failures := watch.Gather(l.others(), func(id int32) error { return l.setStage(ctx, id, stage) })
	maps.DeleteFunc(failures, func(_ int32, err error) bool { return err == nil })
	return failures
}

func joinByNode(failures map[int32]error) (err error) {
	for _, id := range slices.Sorted(maps.Keys(failures)) {
		err = errors.Join(err, fmt.Errorf("node %d: %s", id, failures[id].Error()))
	}
	return err
}

// closeWhenIdle lets the cluster serve again, and waits, if a client has come since the last look.
func (l *departure) closeWhenIdle(ctx context.Context) error {
	for {
		if err := l.closeNodes(ctx); !errors.Is(err, admin.ErrHasClients) {
			return err
		}
		if err := l.reopen(ctx); err != nil {
			return err
		}
		l.say("A node may have a new client, so the nodes stay open.")
		if err := l.awaitReady(ctx); err != nil {
			return err
		}
	}
}

// awaitReady checks the cluster again after the wait for the clients, which may have taken hours.
func (l *departure) awaitReady(ctx context.Context) error {
	if err := l.awaitClients(ctx); err != nil {
		return err
	}
	return l.checkCluster(ctx, firstNodesWithin, !l.DisconnectClients)
}

// checkCluster finds what would otherwise fail when the nodes are closed.
func (l *departure) checkCluster(ctx context.Context, patience time.Duration, clientsStopped bool) error {
	if err := l.awaitNodes(ctx, patience); err != nil {
		return err
	}
	report, err := l.awaitComplete(ctx, func() (adopt.LeaveReport, error) { return l.Client.CheckBroker(ctx, l.Addr, clientsStopped) })
	if err != nil {
		return err
	}
	l.streams = report.Streams
	return nil
}

// closeNodes closes the kept node first, so that its file names the others before any of them is closed.
func (l *departure) closeNodes(ctx context.Context) error {
	if err := l.setStage(ctx, l.self(), leaving.Closed); err != nil {
		return err
	}
	failures := l.tellOthers(ctx, leaving.Closed)
	if slices.Contains(slices.Collect(maps.Values(failures)), admin.ErrHasClients) {
		return admin.ErrHasClients
	}
	if err := joinByNode(failures); err != nil {
		return err
	}

	closed := l.admins
	if err := l.awaitNodes(ctx, nodesWithin); err != nil {
		return err
	}
	if !maps.Equal(closed, l.admins) {
		l.admins = closed
		return errors.New("the cluster's members have changed meanwhile: run the command again")
	}
	return nil
}

// keepBroker ends with the decision.
func (l *departure) keepBroker(ctx context.Context) (err error) {
	l.report, err = l.awaitComplete(ctx, func() (adopt.LeaveReport, error) { return l.Client.KeepBroker(ctx, l.Addr) })
	return err
}

// awaitComplete repeats a request to the kept node while its obstacles may pass.
func (l *departure) awaitComplete(ctx context.Context, ask func() (adopt.LeaveReport, error)) (*adopt.LeaveReport, error) {
	bar := progress.Start(l.Progress, "waiting")
	defer bar.Done()

	for end := time.Now().Add(readyWithin); ; {
		report, err := ask()
		if err == nil && report.IsComplete() {
			return &report, nil
		}
		if ctx.Err() != nil {
			return nil, errInterrupted
		}
		if err != nil {
			return nil, errors.New(err.Error()) // its cause would get advice on --admin
		}

		why := obstacles(report)
		bar.Set(0, 0, why)
		if len(report.Unsupported) > 0 || time.Now().After(end) || !watch.Pause(ctx, repeatEvery) {
			return nil, fmt.Errorf("the broker is not ready to run alone: %s", why)
		}
	}
}

func obstacles(r adopt.LeaveReport) string {
	var all []string
	add := func(format string, names []string) {
		if len(names) > 0 {
			all = append(all, fmt.Sprintf(format, names))
		}
	}

	if r.Error != "" {
		all = append(all, r.Error)
	}
	add("the broker still lists members of the groups %q, which expire by themselves", r.Occupied)
	add("the broker does not support the share groups or group configs of %q: upgrade it, or delete them", r.Unsupported)
	add("the transactions %q are still open", r.Transactions)
	return strings.Join(all, "; ")
}

// reopen lets the nodes serve again. The kept node is asked first, because only it knows that the decision has not been taken.
func (l *departure) reopen(ctx context.Context) error {
	if err := l.setStage(ctx, l.self(), leaving.Open); err != nil {
		return errors.New(err.Error()) // its cause would get advice on --admin
	}
	return joinByNode(l.tellOthers(ctx, leaving.Open))
}

// stopNodes tells the nodes that they have left, and hands the broker back. Another node that misses it does not serve, so the broker
// need not wait for that.
func (l *departure) stopNodes(ctx context.Context) error {
	l.untold = l.tellOthers(ctx, leaving.Left)
	if err := l.stopOwnNode(ctx); err != nil {
		return err
	}
	return l.handBack(ctx)
}

// tellAgain reaches the nodes that were still starting, and names those that it does not reach.
func (l *departure) tellAgain(ctx context.Context) (refusal error) {
	for _, id := range slices.Sorted(maps.Keys(l.untold)) {
		err := l.setStage(ctx, id, leaving.Left)
		if _, refused := errors.AsType[*admin.ResponseError](err); refused {
			refusal = errors.Join(refusal, fmt.Errorf("node %d has not left, so run systemctl disable --now lockstep on its machine: %w", id, err))
		} else if err != nil && l.state.Forced {
			l.say("Node %d does not know that the cluster has ended. Keep it from starting: on its machine, run systemctl disable --now lockstep.", id)
		} else if err != nil {
			l.say("Node %d does not respond. It has left, or at least refuses clients. To be sure that it has left, repeat this command when its machine is up.", id)
		}
	}
	return refusal
}
