package roster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/admin"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/stall"
	"lockstep/internal/sys/watch"
)

// Config has the nodes that Run asks, and its callbacks.
type Config struct {
	Goal  Goal
	Addrs []string      // admin ports; one that responds is enough
	Every time.Duration // between two rounds
	// Accepted is called for each accepted request. Waiting is called in the other rounds, with the reason and the progress.
	Accepted func(step Step, warnings []string)
	Waiting  func(what string, percent int)

	filled copyProgress
}

// Run sends requests until the goal is reached, and returns the members. It retries if nodes do not respond or
// reject a request. If ctx ends, the error says what was left.
// If ctx ends first, it returns the members that it saw last, with the error.
func Run(ctx context.Context, client *admin.Client, cfg Config) ([]status.Member, error) {
	cfg.filled = copyProgress{}
	left := "no node has responded"
	var last []status.Member
	for range watch.Polls(ctx, cfg.Every) {
		members, step, err := cfg.round(ctx, client)
		if members != nil {
			last = members
		}

		switch {
		case err == nil && step == Step{}:
			return members, nil
		case isPermanent(err):
			return nil, err
		case ctx.Err() != nil: // the previous round's reason says more
		case err != nil:
			left = err.Error()
			cfg.Waiting(left, cfg.filled.percent())
		default:
			left = step.String()
		}
	}
	return last, fmt.Errorf("the members do not match the list yet: %s; run the command again to continue", left)
}

// goalError says that the goal does not fit the cluster.
type goalError struct{ error }

// isPermanent reports whether an error is permanent, so that retrying is pointless.
func isPermanent(err error) bool {
	if resp, ok := errors.AsType[*admin.ResponseError](err); ok {
		return admin.NeedsLogin(err) || resp.Kind == finding.TwoClusters
	}
	_, ofGoal := errors.AsType[goalError](err)
	return ofGoal || slices.ContainsFunc([]error{admin.ErrWantsTLS, admin.ErrSpeaksPlain, admin.ErrUntrustedNode, admin.ErrExpired, admin.ErrRefusedCertificate},
		func(cause error) bool { return errors.Is(err, cause) })
}

func (cfg Config) round(ctx context.Context, client *admin.Client) ([]status.Member, Step, error) {
	addr, members, err := cfg.Goal.Members(ctx, client, cfg.Addrs)
	if err != nil {
		return nil, Step{}, err
	}
	cfg.filled.note(cfg.Goal.Nodes, members)
	st, _, statusErr := client.Status(ctx, addr) // only an addition needs it; the next round asks again

	step, err := cfg.Goal.Next(members)
	switch {
	case err != nil:
		return nil, step, goalError{err}
	case step == Step{}:
		return members, step, nil
	case step.Action == "":
		cfg.reportWait(ctx, step, members, &st)
		return members, step, nil
	case step.Action == admin.MemberAdd && !cfg.Goal.NoWait:
		if err := cmp.Or(statusErr, readyToGrow(&st)); err != nil {
			return nil, step, err
		}
	}

	if err := cfg.request(ctx, client, addr, step, members); err != nil {
		return nil, step, err
	}
	return members, step, nil
}

// request sends a step. An addition is followed at once by the other additions that are due: a second node with little to copy
// would otherwise get its vote alone, before the cluster knows of the third.
func (cfg Config) request(ctx context.Context, client *admin.Client, addr string, step Step, members []status.Member) error {
	warnings, err := send(ctx, client, addr, step)
	if err != nil {
		return fmt.Errorf("%s: %w", step, err)
	}
	cfg.Accepted(step, warnings)
	if step.Action != admin.MemberAdd {
		return nil
	}

	members = step.applyTo(members)
	next, err := cfg.Goal.Next(members)
	if err != nil || next.Action != admin.MemberAdd {
		return err
	}
	return cfg.request(ctx, client, addr, next, members)
}

// reportWait says what the command waits for, and how long the slowest copy will take. A copy to any node restarts the timeout:
// while one leaves, the others copy.
func (cfg Config) reportWait(ctx context.Context, step Step, members []status.Member, st *status.Cluster) {
	if slices.ContainsFunc(st.Nodes, func(n status.Node) bool { return n.Alive && n.Recovery.CopyAdvances() }) {
		stall.Progress(ctx)
	}

	what := step.Wait
	if slowest := cfg.filled.noteCopies(st.Nodes); slowest != nil {
		what = slowest.TimeLeft() + cfg.filled.laterCopies(members) + ": " + what // a terminal cuts the end off
	}
	cfg.Waiting(what, cfg.filled.percent())
}

func send(ctx context.Context, client *admin.Client, addr string, s Step) (warnings []string, err error) {
	switch {
	case s.Action == admin.MemberRemove:
		s.Node.Address = ""
	case s.Node.Witness:
		s.Action = admin.MemberAddWitness
	}
	return client.ChangeMember(ctx, addr, admin.MemberChange{Action: s.Action, Node: s.Node.ID, Address: s.Node.Address})
}

// Members returns the member list from the first node that knows the leader of the catalog. The list of a joining, removed or
// partitioned node may be wrong.
func (g Goal) Members(ctx context.Context, client *admin.Client, addrs []string) (addr string, _ []status.Member, _ error) {
	var errs []error
	for _, addr := range addrs {
		if err := g.checkCluster(ctx, client, addr); errors.As(err, new(goalError)) {
			return "", nil, err
		} else if err != nil {
			errs = append(errs, err)
			continue
		}
		members, _, err := client.Members(ctx, addr)
		if err == nil && !slices.ContainsFunc(members, leadsCatalog) {
			err = fmt.Errorf("the node at %s knows no leader of the catalog", addr)
		}
		if err == nil {
			return addr, members, nil
		}
		errs = append(errs, err)
	}
	// Prefer a retriable error: one node may have a bad certificate while another is still starting.
	if i := slices.IndexFunc(errs, func(err error) bool { return !isPermanent(err) }); i >= 0 {
		return "", nil, errs[i]
	}
	return "", nil, errors.Join(errs...)
}

// checkCluster verifies the cluster id. It runs in every round, because a different node may respond each time.
func (g Goal) checkCluster(ctx context.Context, client *admin.Client, addr string) error {
	if g.ClusterID == "" {
		return nil
	}
	st, _, err := client.Status(ctx, addr)
	if err == nil && st.ClusterID != g.ClusterID {
		return goalError{fmt.Errorf("the node at %s belongs to the cluster %q, and the list is raft.peers of %q: correct --admin, or write the list", addr, st.ClusterID, g.ClusterID)}
	}
	return err
}

func leadsCatalog(m status.Member) bool {
	return m.Incarnation != "" && slices.Contains(m.Leads, fsm.CatalogGroup)
}

// readyToGrow delays adding a second node until the first is healthy. The first may still be adopting its broker's existing
// topics, and would then block on the new node's broker, which is not there yet.
func readyToGrow(st *status.Cluster) error {
	if len(st.Nodes) > 1 {
		return nil
	}

	why := st.FirstProblem(true) // more nodes may be the cure for a limit
	if why == "" {
		return nil
	}
	return fmt.Errorf("node %d is not ready for a second node: %s", st.NodeID, why)
}

// copyProgress tracks the copy progress of each new node with a broker, in percent. The progress bar shows the average, so it
// does not jump back when the next node starts.
type copyProgress map[int32]int

func (p copyProgress) note(nodes []Node, members []status.Member) {
	for _, n := range nodes {
		percent, isNew := p[n.ID]
		m := find(members, n.ID)
		isJoining := !n.Witness && (m == nil || m.State != stateMember)
		switch {
		case isJoining && (m == nil || !m.Copied):
			p[n.ID] = percent
		case isJoining || isNew:
			p[n.ID] = 100
		}
	}
}

// noteCopies records how far the new nodes' copies are, and returns the one that is furthest behind, nil if none runs.
func (p copyProgress) noteCopies(nodes []status.Node) (slowest *announce.CopyReport) {
	for _, n := range nodes {
		if _, isNew := p[n.ID]; !isNew || n.Membership == "" || n.Recovery == nil || n.Recovery.Copy == nil {
			continue
		}

		c := n.Recovery.Copy
		p[n.ID] = int(c.Percent)
		if slowest == nil || c.Percent < slowest.Percent {
			slowest = c
		}
	}
	return slowest
}

// laterCopies names the nodes that have yet to start their copies.
func (p copyProgress) laterCopies(members []status.Member) (text string) {
	for _, id := range slices.Sorted(maps.Keys(p)) {
		if m := find(members, id); m == nil || !m.ShouldRun() {
			text += fmt.Sprintf(", then node %d copies too", id)
		}
	}
	return text
}

func (p copyProgress) percent() (sum int) {
	for _, percent := range p {
		sum += percent
	}
	return sum / max(1, len(p))
}
