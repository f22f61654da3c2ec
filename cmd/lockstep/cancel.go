package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"lockstep/fsm"
	"lockstep/internal/admin"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/status"
)

var errNotCancelled = errors.New("nothing was changed: answer yes, or pass --yes")

// confirmCancel says which planned work a command cancels, if any, and asks on a terminal.
func confirmCancel(ctx context.Context, cmd *cobra.Command, yes bool, work []string) error {
	printWarnings(cmd, work)
	if len(work) > 0 && declined(ctx, cmd, yes, "Continue?") {
		return errNotCancelled
	}
	return nil
}

// confirmChange asks a node what a change would cancel, warns of its consequences, and asks on a terminal if it cancels anything.
// If the node refuses to list the members, its response to the change says why.
func confirmChange(ctx context.Context, cmd *cobra.Command, client *admin.Client, addr string, change admin.MemberChange, yes bool) error {
	members, _, err := client.Members(ctx, addr)
	if _, refused := errors.AsType[*admin.ResponseError](err); refused {
		return confirmCancel(ctx, cmd, yes, []string{"the node does not list the members, so this may cancel planned work"})
	}
	if err != nil {
		return err
	}

	printWarnings(cmd, twoVotersWarning(change, members))
	return confirmCancel(ctx, cmd, yes, cancelledBy(change, members))
}

// cancelledBy returns the work that a change ends: planned work that is not finished, and that of a healthy node.
func cancelledBy(change admin.MemberChange, members []status.Member) (work []string) {
	for _, m := range members {
		if m.ID != change.Node {
			continue
		}

		for _, text := range []string{cancelledExchange(change.Action, m), cancelledMembership(change, m), needlessReplacement(change, m)} {
			if text != "" {
				work = append(work, text)
			}
		}
	}
	return work
}

func cancelledExchange(action string, m status.Member) string {
	const checks = "lockstep exchange finish on its machine first checks that the new broker has all replicas, users, ACLs and quotas"
	running := m.Exchange == announce.ExchangeRunning

	switch {
	case !m.Drained || m.Exchange == announce.ExchangeNone:
		return ""
	case action == admin.MemberUndrain && running:
		return fmt.Sprintf("this cancels the exchange of the broker of node %d; %s", m.ID, checks)
	case action == admin.MemberUndrain:
		return fmt.Sprintf("if node %d was drained by lockstep exchange begin, which is not known here, this cancels that exchange; %s", m.ID, checks)
	case running && (action == admin.MemberRemove || action == admin.MemberReplace):
		return fmt.Sprintf("this cancels the exchange of the broker of node %d; keep the old broker's files", m.ID)
	}
	return ""
}

func cancelledMembership(change admin.MemberChange, m status.Member) string {
	removes := change.Action == admin.MemberRemove

	switch state := fsm.NodeState(m.State); {
	case state == fsm.NodeLeaving && change.Action == admin.MemberAdd && change.Address == "":
		return fmt.Sprintf("this cancels the removal or replacement of node %d, which is leaving", m.ID)
	case state == fsm.NodeJoining && (removes || change.Action == admin.MemberReplace):
		return fmt.Sprintf("this cancels the joining of node %d; to join again, it needs an empty data_dir and an empty broker", m.ID)
	case state == fsm.NodeAwaited && removes:
		return fmt.Sprintf("this cancels the addition or replacement of node %d, which has not joined yet", m.ID)
	}
	return ""
}

// needlessReplacement warns of a mistyped id: a node that needs a replacement is down, or says why it does not vote.
func needlessReplacement(change admin.MemberChange, m status.Member) string {
	if change.Action != admin.MemberReplace || !m.Alive || m.Problem != "" || len(m.Votes) == 0 {
		return ""
	}
	return fmt.Sprintf("node %d runs and votes: this takes it out of the cluster, which then has one voter fewer until an empty node has taken its place", m.ID)
}
