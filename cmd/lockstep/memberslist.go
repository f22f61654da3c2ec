package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"lockstep/internal/admin"
	"lockstep/internal/cluster/status"
	"lockstep/internal/ops/display"
)

func membersListCommand() *cobra.Command {
	var f adminFlags
	cmd := &cobra.Command{
		Use:   "list",
		Short: "Show every node's state and progress in the cluster",
		Long: `Show every node's state and progress in the cluster. LEADS, VOTES and LEARNS list Raft groups by
their ids. docs/operating/status.md explains each column.`,
		Example: `  lockstep members list -o json`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.askAny(cmd, func(ctx context.Context, client *admin.Client, addr string) error {
				ms, raw, err := client.Members(ctx, addr)
				if err != nil {
					return err
				}
				if f.output == outputJSON {
					_, err = cmd.OutOrStdout().Write(raw)
					return err
				}
				return printMembers(cmd.OutOrStdout(), ms)
			})
		},
	}
	f.add(cmd)
	return cmd
}

func printMembers(w io.Writer, ms []status.Member) error {
	file, isFile := w.(*os.File)
	t := display.NewTable(w, membersHeader(isFile && term.IsTerminal(int(file.Fd()))))

	for i := range ms {
		m := &ms[i]
		alive := "no"
		if m.Alive {
			alive = "yes"
		}

		lag, incomplete := memberCounts(m)
		fmt.Fprintf(t, "%d\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", m.ID, memberState(m), alive, display.Dash(m.Raft), display.Dash(display.ShortID(m.Incarnation)),
			display.Dash(display.IDList(m.Leads)), display.Dash(display.IDList(m.Votes)), display.Dash(display.IDList(m.Learns)), lag, incomplete, display.Dash(memberProblem(m)))
	}
	return t.Flush()
}

// membersHeader tells people that LEADS is no count. A script may split the header at spaces, so it gets one word per column.
func membersHeader(terminal bool) string {
	leads := "LEADS"
	if terminal {
		leads = "LEADS GROUPS"
	}
	return "NODE\tSTATE\tALIVE\tRAFT\tINCARNATION\t" + leads + "\tVOTES\tLEARNS\tLAG\tINCOMPLETE\tPROBLEM"
}

func memberState(m *status.Member) string {
	state := m.State
	if m.Witness {
		state += ",witness"
	}
	if m.Excused {
		state += ",excused"
	}
	if m.Drained {
		state += ",drained"
	}
	return state
}

// memberCounts returns a dash for what nobody has counted. Only Raft groups with a leader are counted.
func memberCounts(m *status.Member) (lag, incomplete string) {
	if !m.Alive || len(m.Votes)+len(m.Learns) == 0 {
		return "-", "-"
	}

	lag = strconv.FormatUint(m.Lag, 10)
	if m.BrokerDown {
		return lag, "-"
	}
	return lag, strconv.Itoa(m.Incomplete)
}

func memberProblem(m *status.Member) string {
	switch {
	case m.Problem != "" || !m.ShouldRun():
		return m.Problem
	case !m.Alive:
		return m.Absence.String()
	case m.BrokerDown:
		return "its broker is down"
	}
	return ""
}
